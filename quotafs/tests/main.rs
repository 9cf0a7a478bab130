//! The integration tests of `quotafs`. They are one binary, so that the crate is linked once.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod actor;
mod command_line;
mod conditions;
mod conformance;
mod copy_on_write;
mod direct_writes;
mod directories_with_limits;
mod faults;
mod full_like_tmpfs;
mod killed_inside;
mod mappings;
mod power_loss;
mod real_programs;
mod refused_writes;
mod replacing_rename;
mod semantics;
mod set_id_bits;
mod sweep;
mod threads_at_the_limit;
mod truncating_open;
