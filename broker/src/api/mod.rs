//! The request handlers of the broker and controller listeners.

mod acls;
pub mod broker;
mod configs;
pub mod controller;
mod describe_cluster;
mod listener_configs;
mod loggers;
pub(crate) mod policy;
mod tokens;
mod versions;

pub use crate::deprecated::api::*;
