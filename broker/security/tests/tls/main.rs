//! Key stores, certificates and principals. The stores are made by the `openssl` command.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod handshakes;
mod principals;
mod stores;
mod support;
