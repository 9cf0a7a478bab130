//! Tiered storage (KIP-405): copies of logs in an object store, and reads from them.
//!
//! A [`Tier`] is one broker's connection to the store, and a [`RemoteLog`] the remote part of one replica. Remote
//! segment metadata is kept in the store itself, so nothing here needs space on a local disk.

mod cache;
mod catalog;
mod clock;
mod error;
mod inventory;
mod layout;
mod log;
mod manifest;
mod plan;
mod policy;
mod store;
mod tier;

pub use error::RemoteError;
pub use inventory::StoredPartition;
pub use log::{Pace, RemoteLog, RemoteRecords, RemoteStatus, Restart};
pub use policy::{Mode, Policy, Situation};
pub use store::{Operation, OperationCounts, StoreConfig, StoreConfigError};
pub use tier::Tier;
