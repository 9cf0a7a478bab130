//! The records in files and RPCs, and their conversion from and to openraft's types.
//!
//! The order of fields and variants determines the encoding, so changing it requires a new format version.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::{CommittedLeaderId, EntryPayload, LeaderId, StoredMembership};
use serde::{Deserialize, Serialize};

use crate::quorum::{self, Proposal, Voter};

/// The name that marks a snapshot as imported.
pub(in crate::quorum) const IMPORTED_SNAPSHOT: &str = "import";

/// The term and index of a Raft entry. A greater id means a more up-to-date log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LogId {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

impl From<openraft::LogId<u64>> for LogId {
    fn from(id: openraft::LogId<u64>) -> Self {
        Self { term: id.leader_id.term, index: id.index }
    }
}

impl From<LogId> for openraft::LogId<u64> {
    fn from(id: LogId) -> Self {
        Self::new(CommittedLeaderId::new(id.term, 0), id.index)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub(crate) term: u64,
    pub(crate) voted_for: Option<u64>,
    /// Whether the candidate is known to have won the election for this term.
    pub(crate) elected: bool,
}

impl From<quorum::Vote> for Vote {
    fn from(vote: quorum::Vote) -> Self {
        Self { term: vote.leader_id.term, voted_for: vote.leader_id.voted_for, elected: vote.committed }
    }
}

impl From<Vote> for quorum::Vote {
    fn from(Vote { term, voted_for, elected }: Vote) -> Self {
        Self { leader_id: LeaderId { term, voted_for }, committed: elected }
    }
}

/// The Raft vote as it is stored on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredVote {
    pub(crate) vote: Vote,
    /// If this voter has lost its log, an upper bound on that log's last entry. The voter does not vote for any
    /// candidate, including itself, whose log ends before this bound, because that candidate may lack entries that
    /// the voter had acknowledged.
    pub(crate) floor: Option<LogId>,
}

impl StoredVote {
    /// The vote of a member that has discarded its log. It names the member itself, which therefore cannot vote
    /// again in `term`, but can still follow that term's leader.
    pub(crate) const fn rejoining(own_id: u64, term: u64, floor: Option<LogId>) -> Self {
        Self { vote: Vote { term, voted_for: Some(own_id), elected: false }, floor }
    }

    /// Decodes a stored vote. Format version 1 lacks the `floor` field.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        super::decode(bytes).or_else(|| Some(Self { vote: super::decode(bytes)?, floor: None }))
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// One set of voters, or two during a joint consensus.
    pub(crate) voter_sets: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    pub(crate) nodes: BTreeMap<u64, Voter>,
}

impl From<&openraft::Membership<u64, Voter>> for Membership {
    fn from(membership: &openraft::Membership<u64, Voter>) -> Self {
        let nodes = membership.nodes().map(|(id, voter)| (*id, voter.clone())).collect();
        Self { voter_sets: membership.get_joint_config().clone(), nodes }
    }
}

impl From<Membership> for openraft::Membership<u64, Voter> {
    fn from(membership: Membership) -> Self {
        Self::new(membership.voter_sets, membership.nodes)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: LogId,
    pub(crate) payload: Payload,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Payload {
    Blank,
    Batch { base_offset: i64, batch: Bytes },
    Membership(Membership),
}

impl From<&quorum::Entry> for Entry {
    fn from(entry: &quorum::Entry) -> Self {
        let payload = match &entry.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(Proposal { base_offset, batch }) => {
                Payload::Batch { base_offset: *base_offset, batch: batch.clone() }
            }
            EntryPayload::Membership(membership) => Payload::Membership(membership.into()),
        };
        Self { id: entry.log_id.into(), payload }
    }
}

impl From<Entry> for quorum::Entry {
    fn from(entry: Entry) -> Self {
        let payload = match entry.payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Batch { base_offset, batch } => EntryPayload::Normal(Proposal { base_offset, batch }),
            Payload::Membership(membership) => EntryPayload::Membership(membership.into()),
        };
        Self { log_id: entry.id.into(), payload }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    pub(crate) last: Option<LogId>,
    membership_id: Option<LogId>,
    pub(crate) membership: Membership,
    pub(crate) name: String,
}

impl From<&openraft::SnapshotMeta<u64, Voter>> for SnapshotMeta {
    fn from(meta: &openraft::SnapshotMeta<u64, Voter>) -> Self {
        Self {
            last: meta.last_log_id.map(Into::into),
            membership_id: meta.last_membership.log_id().map(Into::into),
            membership: meta.last_membership.membership().into(),
            name: meta.snapshot_id.clone(),
        }
    }
}

impl From<SnapshotMeta> for openraft::SnapshotMeta<u64, Voter> {
    fn from(meta: SnapshotMeta) -> Self {
        Self {
            last_log_id: meta.last.map(Into::into),
            last_membership: StoredMembership::new(
                meta.membership_id.map(Into::into),
                meta.membership.into(),
            ),
            snapshot_id: meta.name,
        }
    }
}

/// A snapshot as it is stored and sent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StoredSnapshot {
    pub(crate) meta: SnapshotMeta,
    /// The first offset of `__cluster_metadata` that the snapshot does not cover.
    pub(crate) end: i64,
    pub(crate) epoch: i32,
    /// Record batches in Kafka's snapshot format.
    pub(crate) bytes: Bytes,
}
