//! Parses rule values with units, and rewords parser errors for users.

use std::fmt;

use serde::de::{self, Deserialize, Deserializer, Visitor};

/// Accepts an integer, or a string that `parse` converts to one.
pub(super) struct Quantity {
    pub(super) expected: &'static str,
    pub(super) parse: fn(&str) -> Result<u64, String>,
}

impl Visitor<'_> for Quantity {
    type Value = u64;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.expected)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<u64, E> {
        Ok(number)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<u64, E> {
        u64::try_from(number).map_err(|_| E::invalid_value(de::Unexpected::Signed(number), &self))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<u64, E> {
        (self.parse)(text).map_err(E::custom)
    }
}

/// Parses a number of milliseconds, or a duration with units.
pub(crate) fn parse_milliseconds(text: &str) -> Result<u64, String> {
    text.parse().or_else(|_| {
        let duration = units::duration(text).map_err(|error| error.to_string())?;
        Ok(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
    })
}

struct Bytes(u64);

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parse = |text: &str| units::size(text).map_err(|error| error.to_string());
        let expected = "a number of bytes, or a size such as \"64MiB\"";
        deserializer.deserialize_any(Quantity { expected, parse }).map(Self)
    }
}

struct Milliseconds(u64);

impl<'de> Deserialize<'de> for Milliseconds {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = "a whole number of milliseconds, or a duration such as \"1h30m\"";
        deserializer.deserialize_any(Quantity { expected, parse: parse_milliseconds }).map(Self)
    }
}

macro_rules! readers {
    ($unit:ident: $one:ident, $optional:ident, $pair:ident) => {
        pub(super) fn $one<'de, D: Deserializer<'de>>(input: D) -> Result<u64, D::Error> {
            Ok($unit::deserialize(input)?.0)
        }

        pub(super) fn $optional<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u64>, D::Error> {
            Ok(Option::<$unit>::deserialize(input)?.map(|value| value.0))
        }

        pub(super) fn $pair<'de, D: Deserializer<'de>>(input: D) -> Result<Option<(u64, u64)>, D::Error> {
            match Option::<Vec<$unit>>::deserialize(input)?.as_deref() {
                None => Ok(None),
                Some([first, second]) => Ok(Some((first.0, second.0))),
                Some(other) => Err(de::Error::custom(format!("expected two values, found {}", other.len()))),
            }
        }
    };
}

readers!(Bytes: bytes, optional_bytes, pair_of_bytes);
readers!(Milliseconds: milliseconds, optional_milliseconds, pair_of_milliseconds);

/// Rewrites a parser error for users, replacing serde and Rust jargon.
pub(crate) fn explain(message: &str) -> String {
    const NEEDS_VALUE: &str = "this needs a value, as in { name = value }";
    const TERMS: [(&str, &str); 24] = [
        ("invalid type: unit variant, expected newtype variant", NEEDS_VALUE),
        ("invalid type: unit variant, expected tuple variant", NEEDS_VALUE),
        ("wanted exactly 1 element, more than 1 element", "a rule has one effect; add a rule for each"),
        ("wanted exactly 1 element, found 0 elements", "no effect was given"),
        ("wanted string or inline table", "expected a name, or { name = value }"),
        ("wanted string or table", "expected a name, or { name = value }"),
        ("expected empty table", "this takes no value"),
        (
            "expected table, found",
            "a delay distribution takes two numbers, as in [1, 2], and a plain name takes no value; found",
        ),
        ("expected tuple with length 2", "expected two numbers, as in [1, 2]"),
        ("a tuple of size 2", "two numbers, as in [1, 2]"),
        ("unknown variant", "unknown value"),
        ("invalid type: ", "found "),
        ("invalid value: ", "found "),
        ("found map", "found a table"),
        ("found sequence", "found a list"),
        ("expected a sequence", "expected a list"),
        ("expected a map", "expected a table"),
        ("expected u64", "expected a whole number from 0"),
        ("expected u32", "expected a whole number from 0 to 4294967295"),
        ("expected i64", "expected a whole number"),
        ("expected f64", "expected a number"),
        ("struct Only", "a table of conditions, such as { nth = 3 }"),
        ("struct AttributeOverride", "a table of attributes, such as { bytes = 0 }"),
        ("struct Rule", "a [[fault]] table"),
    ];
    TERMS.iter().fold(message.to_owned(), |message, (term, plain)| message.replace(term, plain))
}
