//! The integration tests of `system-tests`. They are one binary, so that the crate is linked once.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod acls;
mod apache_kafka;
mod applications;
mod bench;
mod chaos_tools;
mod conformance;
mod damage_matrix;
mod failed_runs;
mod fuzz;
mod generated;
mod nothing_is_left;
mod sabotage;
mod scenarios;
mod side_by_side;
mod ssh_hosts;
