//! Checks the values of broker and topic properties.
//!
//! The allowed values are parsed from the configuration reference in the docs, because the test runner does not link
//! the broker's code. That reference is generated from the broker's config definitions.

use std::ops::RangeInclusive;

const REFERENCE: &str = include_str!("../../../../docs/reference/configuration.md");

/// Returns an error message if a broker property's value is invalid. Unknown keys pass, since Apache Kafka may
/// know them.
pub(super) fn broker_problem(key: &str, value: &str) -> Option<String> {
    problem("Broker and controller", key, value).or_else(|| problem("TLS and SASL", key, value))
}

/// Returns an error message if a topic property's value is invalid.
pub(super) fn topic_problem(key: &str, value: &str) -> Option<String> {
    problem("Topic", key, value)
}

fn problem(section: &str, key: &str, value: &str) -> Option<String> {
    let (_, values) = rows(section).find(|(name, _)| *name == key)?;
    let values = Values::parse(values)?;
    // Accept `${...}` references, which a config provider resolves when the broker starts.
    let is_valid = value.contains("${") || values.allow(value.trim());
    (!is_valid).then(|| format!("expected {}, found {value:?}", values.describe()))
}

/// The keys in a section of the configuration reference, each with the text of its "Values" column.
fn rows(section: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = REFERENCE.lines().skip_while(move |line| line.strip_prefix("## ") != Some(section)).skip(1);
    lines.take_while(|line| !line.starts_with("## ")).filter_map(|line| {
        let (key, _) = line.strip_prefix("| `")?.split_once('`')?;
        Some((key, line.rsplit('|').nth(2)?.trim()))
    })
}

enum Values {
    Integer(RangeInclusive<i64>),
    Ratio,
    OneOf(Vec<&'static str>),
    SomeOf(Vec<&'static str>),
}

impl Values {
    /// Parses a cell in the "Values" column of the configuration reference. Returns `None`, which disables
    /// validation, if the cell is free text. Also returns `None` if Plimsoll allows only one value, because the
    /// scenario may run on Apache Kafka, which allows more.
    fn parse(cell: &'static str) -> Option<Self> {
        let choices = |list: &'static str| list.split(", ").map(|word| word.trim_matches('`')).collect();
        Some(match cell.split(' ').collect::<Vec<_>>().as_slice() {
            ["boolean"] => Self::OneOf(vec!["true", "false"]),
            ["0", "to", "1"] => Self::Ratio,
            ["int"] => Self::Integer(i32::MIN.into()..=i32::MAX.into()),
            ["long"] => Self::Integer(i64::MIN..=i64::MAX),
            ["int", "≥", least] => Self::Integer(least.parse().ok()?..=i32::MAX.into()),
            ["long", "≥", least] => Self::Integer(least.parse().ok()?..=i64::MAX),
            [least, "to", most] => Self::Integer(least.parse().ok()?..=most.parse().ok()?),
            ["list", "of", ..] => Self::SomeOf(choices(cell.strip_prefix("list of ")?)),
            [first, _, ..] if first.starts_with('`') => Self::OneOf(choices(cell)),
            _ => return None,
        })
    }

    fn allow(&self, value: &str) -> bool {
        let is_among =
            |choices: &[&str], word: &str| choices.iter().any(|it| it.eq_ignore_ascii_case(word.trim()));
        match self {
            Self::Integer(range) => value.parse().is_ok_and(|number| range.contains(&number)),
            Self::Ratio => value.parse().is_ok_and(|ratio: f64| (0.0..=1.0).contains(&ratio)),
            Self::OneOf(choices) => is_among(choices, value),
            Self::SomeOf(choices) => value.is_empty() || value.split(',').all(|it| is_among(choices, it)),
        }
    }

    fn describe(&self) -> String {
        match self {
            Self::Integer(range) => match (*range.start(), *range.end()) {
                (i64::MIN, _) => "a whole number".into(),
                (least, i64::MAX) => format!("a whole number of at least {least}"),
                (least, most) => format!("a whole number from {least} to {most}"),
            },
            Self::Ratio => "a number from 0 to 1".into(),
            Self::OneOf(choices) => format!("one of {}", choices.join(", ")),
            Self::SomeOf(choices) => format!("a list of {}", choices.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_in_the_reference_is_understood() {
        for section in ["Broker and controller", "TLS and SASL", "Topic"] {
            assert!(rows(section).count() > 20, "{section}");
            for (key, values) in rows(section) {
                let is_one_word = !values.contains(' ');
                assert!(is_one_word || Values::parse(values).is_some(), "{key}: {values}");
            }
        }
    }

    #[test]
    fn values_are_checked_by_their_types() {
        let cases = [
            ("min.insync.replicas", " 2", "two"),
            ("min.insync.replicas", "1", "0"),
            ("retention.bytes", "-1", "1GiB"),
            ("preallocate", "TRUE", "yes"),
            ("min.cleanable.dirty.ratio", "0.5", "2"),
            ("compression.type", "zstd", "zip"),
            ("cleanup.policy", "compact, delete", "compact,remove"),
        ];
        for (key, valid, invalid) in cases {
            assert_eq!(topic_problem(key, valid), None);
            assert!(topic_problem(key, invalid).is_some(), "{key}");
        }
        assert_eq!(broker_problem("num.partitions", "${env:COUNT}"), None);
        assert_eq!(broker_problem("another.brokers.key", "two"), None);
    }
}
