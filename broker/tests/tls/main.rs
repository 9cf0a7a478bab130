//! TLS and the SASL phase of connections, against `plimsoll server` processes.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod authority;
mod cluster;
mod listeners;
mod reload;
mod server;
mod sessions;
mod start_up;
#[path = "../wait/mod.rs"]
mod wait;
