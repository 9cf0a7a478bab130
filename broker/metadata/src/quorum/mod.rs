//! The controllers' agreement on the metadata log, by openraft.
//!
//! The leader proposes batches of records; a batch that a majority has on disk is committed, and becomes the
//! next part of `__cluster_metadata` on every controller.

mod applied;
mod checkpoint;
mod disk;
mod elections;
mod forced;
mod format;
mod handler;
mod imported;
mod initial_voters;
mod inspect;
mod instance;
mod join;
mod join_plan;
mod journal;
mod log_store;
mod logged;
mod member;
mod metadata_log;
pub mod migration;
mod network;
mod reachability;
mod slots;
mod stall;
mod state_machine;
mod supervisor;
mod voters;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;
use wire::ids::Offset;

pub use checkpoint::Checkpoint;
pub use disk::{Disk, DiskFile, Folder};
pub use forced::{finish_forced_quorum, force_new_quorum, forced_quorum};
pub use format::FORMAT_VERSION;
pub use format::rpc::is_status_request;
pub use initial_voters::{has_begun, has_kafkas_log, record_initial_voters, recorded_initial_voters};
pub use inspect::{Problem, capacity_bytes, is_intact, verify};
pub use log_store::LogStore;
pub use member::{
    Leadership, Member, ProposeError, QuorumConfig, RECOVERY_ADVICE, StartError, StartOptions, StorageState,
};
pub use metadata_log::{Committed, MetadataLog, Read, Snapshot, SnapshotId};
pub use network::{CallError, Transport};
pub use slots::SlotError;
pub use state_machine::StateMachine;
pub use voters::{MembershipError, VoterState};

openraft::declare_raft_types!(
    /// The type configuration for openraft.
    pub Types:
        D = Proposal,
        R = ApplyResult,
        NodeId = u64,
        Node = Voter,
        SnapshotData = std::io::Cursor<Vec<u8>>,
);

type Entry = openraft::Entry<Types>;
type Vote = openraft::Vote<u64>;

/// A batch of metadata records that the leader wants to commit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Proposal {
    /// The offset that the batch is meant for. The records were decided on by what the log says up to there:
    /// at any other place the proposal is void.
    pub base_offset: i64,
    /// A whole record batch.
    pub batch: Bytes,
}

/// The result of applying an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApplyResult {
    /// The batch is part of the log, which continues at this offset.
    Committed(i64),
    /// The log had gone on since the records were decided on.
    Void,
}

/// A controller as the others reach it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voter {
    /// The identity of the directory that its log is in (KIP-853).
    pub directory: Uuid,
    /// The name of its controller listener.
    pub listener: String,
    /// The listener's host name or address.
    pub host: String,
    /// The listener's port.
    pub port: u16,
}

impl Voter {
    /// Whether its log is in that directory. A nil one in either place stands for any:
    /// `controller.quorum.voters` names none.
    #[must_use]
    pub fn is_in(&self, directory: Uuid) -> bool {
        self.directory.is_nil() || directory.is_nil() || self.directory == directory
    }
}

impl Proposal {
    /// Fits nowhere, and so changes nothing.
    const VOID: Self = Self { base_offset: -1, batch: Bytes::new() };

    fn fits(&self, end: Offset) -> bool {
        self.base_offset == end.0
    }
}

#[deprecated(note = "renamed to `ApplyResult`")]
pub use self::ApplyResult as Verdict;

#[deprecated(note = "renamed to `record_initial_voters`")]
pub use self::record_initial_voters as record_founders;

#[deprecated(note = "renamed to `recorded_initial_voters`")]
pub use self::recorded_initial_voters as recorded_founders;
