//! Tiered storage in a directory on quotafs. The scenarios named `tiering-*` test it under load and with S3.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "a test fails by panicking")]

#[path = "../cluster/mod.rs"]
mod cluster;
mod configuration;
mod copies;
mod reads;
mod replicas;
mod retention;
#[path = "../disk_pressure/support.rs"]
#[allow(dead_code, reason = "these tests use a part")]
mod support;
mod tiered;
