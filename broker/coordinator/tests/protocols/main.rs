//! The rules of the group protocols, and the records that other brokers have written for them.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod consumer;
mod dead_letters;
mod harness;
#[path = "../log/mod.rs"]
mod log;
mod recorded;
mod streams;
mod streams_simulation;
