//! The integration tests of `metadata`. They are one binary, so that the crate is linked once.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod decisions_keep_acknowledged_records;
mod election_rules;
mod migration;
mod openraft_accepts_the_storage;
mod quorum_files;
