//! One node's responses to single requests, valid and invalid.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

#[path = "../one_node/mod.rs"]
mod one_node;

mod produce;
mod support;
mod transactions;
