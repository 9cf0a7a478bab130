//! Consumer groups, share groups and transactions: state machines without I/O.
//!
//! A coordinator serves one partition of `__consumer_offsets`, `__transaction_state` or `__share_group_state`
//! for as long as its broker leads that partition. Its state is derived from the partition's log, and a
//! change is final only once its records are committed. The broker supplies requests and the time, and
//! appends the records ([`journal::CoordinatorShard`]).

mod deprecated;
pub mod group;
pub mod journal;
mod partition;
pub mod share;
mod timers;
pub mod transaction;

pub use partition::partition_of;
