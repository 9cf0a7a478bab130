//! The SASL mechanisms, driven without a network.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod fixture;
mod kerberos;
mod oauth;
mod parsers;
mod plain;
mod provider;
mod scram;
mod settings;
