//! Tests the group protocols' rules, and the loading of group records written by Apache Kafka and by earlier Plimsoll
//! releases.

mod consumer;
mod dead_letters;
pub(crate) mod harness;
mod pending_writes;
mod recorded;
pub(crate) mod streams;
mod streams_simulation;
