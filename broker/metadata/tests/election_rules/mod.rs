//! The rules of `docs/reference/elections.md`, one example each, and a model check of them all.

mod adoption;
mod cluster;
mod min_isr;
mod model;
mod reassignment;
mod recovery;
mod replica_limit;
mod restore;
