//! The rules of the group protocols, and the records that other brokers have written for them.

mod consumer;
mod dead_letters;
pub(crate) mod harness;
mod pending_writes;
mod recorded;
pub(crate) mod streams;
mod streams_simulation;
