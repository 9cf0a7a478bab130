//! Tests the `plimsoll` admin commands, run both from scripts and on a terminal.

pub(crate) mod access;
mod brokers;
mod changing_coordinators;
mod cordons;
mod groups;
mod hidden_topics;
mod mistakes;
mod plans;
mod records;
pub(crate) mod shell;
mod topics;
mod transactions;
