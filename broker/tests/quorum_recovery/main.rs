//! Controllers with lost, damaged or stalled metadata directories, as an operator meets them.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod bootstrap;
#[path = "../cluster/mod.rs"]
mod cluster;
mod repair;
mod server;
