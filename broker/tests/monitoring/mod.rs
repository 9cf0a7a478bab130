//! Tests the metrics, health probes, logs, `plimsoll status` and start-up modes of real `plimsoll` processes.

mod logs;
mod metrics;
mod probes;
pub(crate) mod process;
pub(crate) mod requests;
mod slow_disk;
mod start;
mod status;
