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

#[deprecated(note = "moved to `api::broker`")]
pub use self::broker::log_dirs;
#[deprecated(note = "moved to `replica`")]
pub use crate::replica::{FollowerSessions, Sessions};
