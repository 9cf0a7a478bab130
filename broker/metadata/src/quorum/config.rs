//! A quorum member's settings and timeouts.

use std::sync::Arc;
use std::time::Duration;

use wire::ids::{BrokerId, ProducerId};

use super::Voter;
use super::disk::Disk;

/// A follower becomes a candidate after this many heartbeats without a leader.
pub(super) const ELECTION_TIMEOUT_HEARTBEATS: u32 = 10;

/// The timeout of a Raft RPC, in heartbeat intervals. It is also the length of the leader lease: the time after
/// hearing from a leader during which a follower rejects vote requests. It must be shorter than the election timeout,
/// or followers would still reject the first candidate after the leader fails.
pub(super) const RPC_TIMEOUT_HEARTBEATS: u32 = ELECTION_TIMEOUT_HEARTBEATS - 1;

/// The settings of a quorum member.
#[derive(Clone)]
pub struct QuorumConfig {
    /// Its `node.id`.
    pub id: BrokerId,
    /// The storage for the member's Raft log, vote and snapshots.
    pub disk: Arc<dyn Disk>,
    /// The initial capacity of the log and of a snapshot. A new member writes four files of this size.
    pub file_bytes: u64,
    /// The leader's heartbeat interval. An election starts after ten missed heartbeats.
    pub heartbeat: Duration,
    /// The random seed for election timeouts. It must differ between members.
    pub seed: u64,
}

/// Optional settings of a quorum member, and facts about its earlier runs that are used to detect lost state.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct StartOptions {
    /// The time after which a disk operation counts as stalled. The member stops participating in the quorum until
    /// the stalled operation completes.
    pub stall_timeout: Option<Duration>,
    /// Addresses of other controllers whose ids are unknown.
    pub bootstrap_servers: Vec<Voter>,
    /// A description of evidence that the cluster has run before, such as existing partition data. If it is set,
    /// empty quorum files mean that the Raft state was lost, so the member does not bootstrap a new quorum.
    pub prior_state: Option<String>,
    /// The index of a Raft entry that this member applied in an earlier run. It is used to detect that the log has
    /// lost entries.
    pub applied_index: Option<u64>,
    /// Set if the operator has forced a new quorum: the lowest producer id that it may issue.
    pub first_producer_id: Option<ProducerId>,
}
