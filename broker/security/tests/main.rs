//! The integration tests of `security`. They are one binary, so that the crate is linked once.
#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod acl;
mod jvm;
mod kafka;
mod sasl;
mod tls;
