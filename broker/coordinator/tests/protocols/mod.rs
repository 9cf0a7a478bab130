//! The rules of the group protocols, and the records that other brokers have written for them.

mod consumer;
mod dead_letters;
mod harness;
mod recorded;
mod streams;
mod streams_simulation;
