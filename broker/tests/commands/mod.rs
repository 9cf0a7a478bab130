//! The commands that operate a cluster, run as a script or a person runs them.

mod access;
mod brokers;
mod groups;
mod mistakes;
mod records;
pub(crate) mod shell;
mod topics;
mod transactions;
