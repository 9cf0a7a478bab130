//! The rules of `docs/reference/elections.md`, one example each.

mod cluster;
mod min_isr;
mod reassignment;
mod recovery;
