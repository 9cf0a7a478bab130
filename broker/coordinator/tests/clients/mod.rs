//! Models of Kafka's classic and KIP-848 consumers.

pub(crate) mod classic;
pub(crate) mod consumer;

use std::collections::BTreeSet;

use coordinator::group::{Groups, Topics};
use coordinator::journal::Millis;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

/// The group of all simulated consumers.
pub(crate) const GROUP: &str = "readers";

/// The topics that the simulated consumers subscribe to.
pub(crate) const TOPICS: [&str; 2] = ["t0", "t1"];

/// A consumer's partitions.
pub(crate) type Partitions = BTreeSet<(Uuid, i32)>;

/// The fields that identify a group member in an offset commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) member_id: StrBytes,
    pub(crate) instance_id: Option<StrBytes>,
    pub(crate) generation: i32,
}

/// One consumer's process.
pub(crate) trait Consumer: std::fmt::Debug {
    fn start(&mut self, now: Millis);

    /// Runs one iteration of the client's poll loop.
    fn step(&mut self, groups: &mut Groups, topics: &dyn Topics, now: Millis);

    /// The process dies, and restarts without state.
    fn crash(&mut self);

    fn leave(&mut self, groups: &mut Groups, now: Millis);

    /// Simulates a coordinator failover: the consumer's pending requests are lost, and it resends them.
    fn reconnect(&mut self);

    fn is_running(&self) -> bool;

    /// The partitions being consumed, if any. A client stops consuming after a session timeout without a response.
    fn reads(&self, now: Millis) -> Option<&Partitions>;

    fn identity(&self) -> Identity;
}
