//! The integration tests of the coordinators, in one binary.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod busy_transactions;
mod clock_steps;
mod log;
mod protocols;
mod topics;
