//! A record of any topic, with its content.

use std::collections::BTreeMap;

/// An offset for each partition of a topic.
pub(crate) type Offsets = BTreeMap<i32, i64>;

/// A committed record of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The partition index.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// Its timestamp, in milliseconds since the epoch.
    pub timestamp_ms: i64,
    /// Its key, unless that is null.
    pub key: Option<Vec<u8>>,
    /// Its value, unless it is a tombstone.
    pub value: Option<Vec<u8>>,
    /// The name and the value of each header, in order.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}
