//! Consumer groups, share groups and transactions: state machines without I/O.
//!
//! A coordinator serves one partition of `__consumer_offsets`, `__transaction_state` or `__share_group_state`
//! for as long as its broker leads that partition. It is a function of the partition's log: what it decides
//! is true only once the log has it. The broker gives it requests and time, and appends what it asks for
//! ([`journal::CoordinatorShard`]).

pub mod group;
pub mod journal;
mod partition;
pub mod share;
mod timers;
pub mod transaction;

pub use partition::partition_of;
