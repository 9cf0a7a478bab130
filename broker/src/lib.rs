//! A Kafka-compatible broker that stays up when its disks fill.

// Unlike the standard macros, these ignore a closed pipe, so a command finishes its work and keeps its exit code.
#[macro_use(eprintln, print, println)]
extern crate anstream;

pub mod api;
pub mod cli;
pub mod config;
pub mod coordinators;
mod credentials;
mod join;
pub mod lifecycle;
pub mod log_levels;
mod memory;
pub mod metrics;
mod migration;
pub mod network;
pub mod node;
mod pressure;
pub mod program_files;
pub mod quotas;
pub mod replica;
pub mod share;
mod telemetry;
mod tiering;

/// The former location of [`api::broker::Broker`].
#[deprecated(note = "moved to `api::broker`")]
pub mod broker {
    pub use crate::api::broker::Broker;
}

/// The former location of [`api::broker::topic_creation`] and [`coordinators::internal_topics`].
#[deprecated(note = "moved to `api::broker::topic_creation` and `coordinators::internal_topics`")]
pub mod topic_creation {
    pub use crate::api::broker::topic_creation::create_missing;
    pub use crate::coordinators::internal_topics::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
}

#[deprecated(note = "moved to `api::controller`")]
pub use api::controller;
#[deprecated(note = "renamed to `network`")]
pub use network as server;
