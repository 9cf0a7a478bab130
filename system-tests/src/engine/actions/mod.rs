//! Applies faults and admin actions to a cluster.

mod advice;
mod disk;
mod environment;
mod injector;
mod node;
mod remedy;
mod runbook;
mod segments;
mod topic;

pub(crate) use injector::Injector;
