//! The integration tests of `wire`. They are one binary, so that the crate is linked once.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

#[macro_use]
mod every_request;
mod hostile_lengths;
mod kafka_messages;
