//! Log directories that are filling: forecasts, watermarks, their actions, and the advice.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "a test fails by panicking")]

mod advice;
mod ballast;
#[path = "../cluster/mod.rs"]
mod cluster;
mod early_deletion;
mod forecast;
mod kafka_tools;
mod moves;
mod removal;
mod support;
mod throttle;
mod watermarks;
