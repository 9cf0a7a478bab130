//! The rules of `docs/reference/elections.md`, one example each.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

mod cluster;
mod min_isr;
mod reassignment;
mod recovery;
