//! A Kafka-compatible broker that stays up when its disks fill.

// Use anstream's print macros. Unlike the standard ones, they ignore a closed pipe, so a command finishes its work
// and keeps its exit code.
#[macro_use(eprintln, print, println)]
extern crate anstream;

pub mod api;
pub mod cli;
pub mod config;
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
