//! Tests the `quotafs` command by running it as a script would.

pub(crate) mod daemon;

mod bad_input;
mod control;
mod crash;
mod fault_files;
mod killed;
mod many_files;
mod one_command;
mod power_cut;
mod typed_rules;
