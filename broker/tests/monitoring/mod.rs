//! Metrics, probes, logs, `plimsoll status`, and the ways to start a node, against `plimsoll` processes.

mod logs;
mod metrics;
mod probes;
pub(crate) mod process;
pub(crate) mod requests;
mod start;
mod status;
