//! The command `quotafs`, as scripts use it.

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
