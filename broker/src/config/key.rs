//! The definition of a broker, topic or group config key.

use std::collections::{BTreeMap, BTreeSet};

/// Keys and values as an operator wrote them.
pub type Properties = BTreeMap<String, String>;

/// One configuration key: a row of [`BROKER`](super::BROKER) or [`TOPIC`](super::TOPIC).
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// The key's name, as in Kafka.
    pub name: &'static str,
    /// The allowed values.
    pub kind: Kind,
    /// The default value.
    pub default: Option<&'static str>,
    /// Whether the key can be changed while the broker runs.
    pub update: Update,
    /// The description, for DescribeConfigs and the manual.
    pub documentation: &'static str,
}

/// The values that a key takes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// `true` or `false`.
    Boolean,
    /// A 32-bit integer with this minimum.
    Int(i32),
    /// A 32-bit integer in this inclusive range.
    Between(i32, i32),
    /// A 64-bit integer with this minimum.
    Long(i64),
    /// A number from 0 to 1.
    Ratio,
    /// Any text.
    Text,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// A comma-separated list.
    List,
    /// A comma-separated list of these words, which may be empty.
    SomeOf(&'static [&'static str]),
}

/// When a new value of a broker's key takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// A change requires a restart.
    ReadOnly,
    /// Can be updated dynamically for each broker.
    PerBroker,
    /// Can be updated dynamically, for one broker or as a cluster-wide default.
    ClusterWide,
}

/// An invalid config value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}={value} is not valid: {allowed}")]
pub struct ConfigError {
    /// The key.
    pub key: String,
    /// The value that was refused.
    pub value: String,
    /// The allowed values.
    pub allowed: String,
}

impl ConfigError {
    /// Creates an error for an invalid `value` of `key`. `allowed` describes the valid values.
    pub fn new(key: &str, value: &str, allowed: impl Into<String>) -> Self {
        Self { key: key.to_owned(), value: value.to_owned(), allowed: allowed.into() }
    }
}

impl Key {
    /// Checks a value that was given for this key.
    ///
    /// # Errors
    /// When the value is invalid for this key.
    pub fn check(&self, value: &str) -> Result<(), ConfigError> {
        let value = value.trim();
        let valid = match self.kind {
            Kind::Boolean => matches!(value.to_ascii_lowercase().as_str(), "true" | "false"),
            Kind::Int(min) => value.parse().is_ok_and(|number: i32| number >= min),
            Kind::Between(min, max) => value.parse().is_ok_and(|number: i32| (min..=max).contains(&number)),
            Kind::Long(min) => value.parse().is_ok_and(|number: i64| number >= min),
            Kind::Ratio => value.parse().is_ok_and(|number: f64| (0.0..=1.0).contains(&number)),
            Kind::Text | Kind::List => true,
            Kind::OneOf(words) => words.contains(&value),
            Kind::SomeOf(words) => {
                value.is_empty() || value.split(',').all(|item| words.contains(&item.trim()))
            }
        };
        let checked = if valid { super::formats::check(self.name, value) } else { Err(self.kind.allowed()) };
        checked.map_err(|allowed| ConfigError::new(self.name, value, allowed))
    }

    /// Normalizes a valid value to the form that Kafka reports, such as `true` for `TRUE`.
    pub(crate) fn canonical(&self, value: &str) -> String {
        let value = value.trim();
        let parsed = match self.kind {
            Kind::Boolean => Some(value.to_ascii_lowercase()),
            Kind::Int(_) | Kind::Between(..) | Kind::Long(_) => {
                value.parse().ok().map(|number: i64| number.to_string())
            }
            Kind::Ratio => value.parse().ok().map(|number: f64| format!("{number:?}")),
            Kind::List => Some(items(value).collect::<Vec<_>>().join(",")),
            Kind::SomeOf(_) => {
                let mut seen = BTreeSet::new();
                Some(items(value).filter(|item| seen.insert(*item)).collect::<Vec<_>>().join(","))
            }
            Kind::Text | Kind::OneOf(_) => None,
        };
        parsed.unwrap_or_else(|| value.to_owned())
    }
}

impl Kind {
    fn allowed(self) -> String {
        match self {
            Self::Boolean => "true or false is expected".to_owned(),
            Self::Int(min) => format!("a whole number from {min} to {} is expected", i32::MAX),
            Self::Between(min, max) => format!("a whole number from {min} to {max} is expected"),
            Self::Long(i64::MIN) => "a whole number is expected".to_owned(),
            Self::Long(min) => format!("a whole number from {min} is expected"),
            Self::Ratio => "a number from 0 to 1 is expected".to_owned(),
            Self::Text | Self::List => "text is expected".to_owned(),
            Self::OneOf(words) => format!("one of {} is expected", words.join(", ")),
            Self::SomeOf(words) => format!("some of {} are expected, with commas", words.join(", ")),
        }
    }
}

/// The items of a list value.
pub(super) fn items(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// The Rust type of a key's value.
pub(super) trait Value: Sized {
    /// Parses a value that [`Key::check`] has accepted. `text` is `None` if the key is not set.
    fn read(text: Option<&str>) -> Option<Self>;
}

macro_rules! parsed {
    ($($type:ty),*) => {$(
        impl Value for $type {
            fn read(text: Option<&str>) -> Option<Self> {
                text?.trim().parse().ok()
            }
        }
    )*};
}
parsed!(i32, i64, f64, String);

impl Value for bool {
    fn read(text: Option<&str>) -> Option<Self> {
        Some(text?.trim().eq_ignore_ascii_case("true"))
    }
}

impl Value for Vec<String> {
    fn read(text: Option<&str>) -> Option<Self> {
        Some(items(text.unwrap_or_default()).map(str::to_owned).collect())
    }
}

impl<T: Value> Value for Option<T> {
    fn read(text: Option<&str>) -> Option<Self> {
        match text {
            Some(text) => T::read(Some(text)).map(Some),
            None => Some(None),
        }
    }
}
