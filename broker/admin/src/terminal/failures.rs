//! Collects and reports a command's partial failures.

use std::collections::BTreeMap;
use std::fmt::Display;

use super::printable;
use crate::client::{Error, Results};

/// The most failed items, such as topics, that are listed for one error message.
const SUBJECTS_MAX: usize = 5;
/// The maximum number of distinct error messages to print.
const CAUSES_MAX: usize = 20;

/// Collects per-item failures, so that a command can continue with its remaining items and report all errors when it
/// exits.
#[derive(Debug, Default)]
#[must_use]
pub struct Failures {
    /// The names of the failed items, by error message.
    causes: BTreeMap<String, Vec<String>>,
    /// Whether a request was refused for lack of an ACL.
    is_unauthorized: bool,
}

/// The error of [`Failures::finish`].
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.lines().join("\n  "))]
struct Failed(Failures);

/// Whether `error` is for lack of an ACL, or is a list of failures with such a one.
pub(crate) fn is_unauthorized(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(Error::is_unauthorized)
        || error.downcast_ref().is_some_and(|Failed(failures)| failures.is_unauthorized)
}

impl Failures {
    /// Notes that `subject` failed.
    pub fn add(&mut self, subject: impl Display, cause: impl Display) {
        let subject = printable(&subject.to_string()).into_owned();
        let subjects = self.causes.entry(cause.to_string()).or_default();
        if !subjects.iter().take(SUBJECTS_MAX).any(|named| *named == subject) {
            subjects.push(subject);
        }
    }

    /// Records a failure for each `(item, cause)` pair.
    pub fn extend(&mut self, failed: impl IntoIterator<Item = (impl Display, impl Display)>) {
        for (subject, cause) in failed {
            self.add(subject, cause);
        }
    }

    /// Adds the failures of `other`.
    pub fn merge(&mut self, other: Self) {
        self.is_unauthorized |= other.is_unauthorized;
        for (cause, subjects) in other.causes {
            self.causes.entry(cause).or_default().extend(subjects);
        }
    }

    /// Returns the value if `result` is `Ok`. Otherwise records the error as a failure of `subject` and returns
    /// `None`.
    pub fn check<T>(&mut self, subject: impl Display, result: Result<T, impl Display>) -> Option<T> {
        result.map_err(|cause| self.add(subject, cause)).ok()
    }

    /// Records the failures in `results` and returns the successes. In error messages, `noun` (such as `topic`)
    /// precedes each failed item's name.
    pub fn keep<K: Ord + Display, T>(&mut self, noun: &str, results: Results<K, T>) -> BTreeMap<K, T> {
        let kept = results.into_iter().filter_map(|(subject, result)| {
            self.is_unauthorized |= result.as_ref().is_err_and(Error::is_unauthorized);
            let value = self.check(format!("{noun} {subject}").trim_start(), result)?;
            Some((subject, value))
        });
        kept.collect()
    }

    /// Whether nothing has failed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.causes.is_empty()
    }

    /// Formats one line per distinct error, naming the items that failed with it.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let line = |(cause, subjects): (&String, &Vec<String>)| match subjects.split_at_checked(SUBJECTS_MAX)
        {
            Some((named, rest)) if !rest.is_empty() => {
                format!("{} and {} more: {cause}", named.join(", "), rest.len())
            }
            _ => format!("{}: {cause}", subjects.join(", ")),
        };
        let mut lines: Vec<_> = self.causes.iter().take(CAUSES_MAX).map(line).collect();
        if self.causes.len() > CAUSES_MAX {
            lines.push(format!("and {} more", self.causes.len() - CAUSES_MAX));
        }
        lines
    }

    /// Converts the collected failures into the command's result.
    ///
    /// # Errors
    /// If anything has failed.
    pub fn finish(self) -> anyhow::Result<()> {
        if self.is_empty() { Ok(()) } else { Err(Failed(self).into()) }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::ResponseError;

    use super::*;

    #[test]
    fn subjects_with_one_cause_share_a_line() {
        let mut failures = Failures::default();
        let results = (0..8).map(|index| (index, if index == 0 { Ok(()) } else { Err(Error::NoLeader) }));
        assert_eq!(failures.keep("", results.collect()).len(), 1);
        failures.add("group a\n", "gone");

        let message = failures.finish().unwrap_err().to_string();
        assert_eq!(message, "group a\\n: gone\n  1, 2, 3, 4, 5 and 2 more: the partition has no leader");
    }

    #[test]
    fn a_missing_acl_is_recognized_among_other_failures() {
        let denied = Error::Refused { code: ResponseError::TopicAuthorizationFailed, message: None };
        for (error, expected) in [(denied, true), (Error::Omitted, false)] {
            let (mut all, mut some) = (Failures::default(), Failures::default());
            some.keep::<_, ()>("topic", [("a", Err(error)), ("b", Err(Error::NoLeader))].into());
            all.merge(some);
            assert_eq!(is_unauthorized(&all.finish().unwrap_err().context("reading")), expected);
        }
    }
}
