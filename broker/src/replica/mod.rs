//! This broker's replicas: leadership, replication, the high watermark, and the handling of full log
//! directories.

mod dependents;
mod directories;
mod dirty_partitions;
mod error;
pub(crate) mod fetch;
mod fetch_session;
mod fetch_state;
mod fetcher;
mod fetcher_memory;
mod fetchers;
mod isr;
mod isr_changer;
mod leader_epochs;
mod leader_offsets;
mod manager;
mod partition;
mod progress;
mod purgatory;
mod remote;
mod remote_restart;
mod repair_source;
mod role;
pub(crate) mod saturation;
mod statistics;
mod throttle;

pub(crate) use dirty_partitions::{DirtyPartitions, Subscription};
pub use error::ReplicaError;
pub use fetch::{FollowerSessions, Sessions};
pub use fetcher::FetcherConfig;
pub(crate) use manager::RemovedDirectories;
pub use manager::{ReplicaConfig, ReplicaManager};
pub use partition::{Acks, Appending, Partition};
pub(crate) use purgatory::{Awaited, Purgatory, Watcher};
pub(crate) use remote::RemoteStorage;
pub(crate) use repair_source::DEBUGGING_REPLICA;
pub(crate) use throttle::Throttle;
