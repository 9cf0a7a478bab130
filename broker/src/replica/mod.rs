//! The partitions on this broker: who leads, who follows, what is committed, and what becomes of them when a
//! log directory fills.

mod copy;
mod dependents;
mod directories;
mod error;
pub(crate) mod fetch;
mod fetch_session;
mod fetcher;
mod isr;
mod isr_changer;
mod manager;
mod news;
mod partition;
mod progress;
mod repair;
mod repair_source;
mod role;
#[cfg(test)]
mod simulation;
mod throttle;
mod waiting_room;

pub use error::ReplicaError;
pub use fetch::{FollowerSessions, Sessions};
pub use fetcher::FetcherConfig;
pub use manager::{ReplicaConfig, ReplicaManager};
pub(crate) use news::{News, Subscription};
pub use partition::{Acks, Appending, Partition};
pub(crate) use repair::{RepairError, Unavailable};
pub(crate) use repair_source::DEBUGGING_REPLICA;
pub(crate) use throttle::Throttle;
pub(crate) use waiting_room::{Awaited, Seat, WaitingRoom};
