//! The integration tests of the coordinators, in one binary.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod clients;
mod clock_steps;
mod generated;
mod groups;
mod log;
mod protocols;
mod shares;
mod topics;
mod transactions;
