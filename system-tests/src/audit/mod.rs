//! Writes the input of a user's application, and compares its output with that input.

mod auditor;
mod durability;
mod expectation;
mod feeder;
mod findings;
mod input;
mod ledger;
mod selector;
mod tail;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub(crate) use auditor::Auditor;
pub(crate) use expectation::{Delivery, Expectation};
pub(crate) use feeder::Feeder;
pub(crate) use input::Input;
pub(crate) use selector::Selector;
pub(crate) use tail::Tail;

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
