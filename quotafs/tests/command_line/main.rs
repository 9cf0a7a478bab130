//! The command `quotafs`, as scripts use it.

#![allow(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test that fails may panic"
)]

mod daemon;

mod bad_input;
mod control;
mod crash;
mod fault_files;
mod killed;
mod many_files;
mod one_command;
mod power_cut;
mod typed_rules;
