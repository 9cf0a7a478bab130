//! The clients that a scenario runs against a cluster, and what they record for the checks.

pub mod operator;
pub mod workload;
