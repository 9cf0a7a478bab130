//! Metrics, probes, logs, `plimsoll status`, and the ways to start a node, against `plimsoll` processes.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod logs;
mod metrics;
mod probes;
mod process;
mod requests;
mod start;
mod status;
#[path = "../wait/mod.rs"]
mod wait;
