//! The proxy between nodes, and between clients and nodes.

pub(crate) mod client_faults;
pub mod sabotage;
