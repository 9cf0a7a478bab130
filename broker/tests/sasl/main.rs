//! SCRAM users and delegation tokens on a running node.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod server;
mod tokens;
mod users;
#[path = "../wait/mod.rs"]
mod wait;
