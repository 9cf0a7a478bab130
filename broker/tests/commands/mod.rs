//! Tests the `plimsoll` admin commands, run both from scripts and on a terminal.

pub(crate) mod access;
mod brokers;
mod groups;
mod mistakes;
mod records;
pub(crate) mod shell;
mod topics;
mod transactions;
