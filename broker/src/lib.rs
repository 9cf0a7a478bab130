//! A Kafka-compatible broker that stays up when its disks fill.

// Unlike the standard print macros, these do not panic on a full disk or a closed pipe.
#[macro_use(eprintln, print, println)]
extern crate admin;

pub mod api;
pub mod cli;
pub mod config;
mod controller_files;
pub mod coordinators;
mod credentials;
mod deprecated;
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

pub use deprecated::root::*;
