//! Writes the initial Raft files for a voter that starts from an imported snapshot.

use std::collections::BTreeMap;
use std::io;

use openraft::{Membership, SnapshotMeta, StoredMembership};
use wire::ids::BrokerId;

use crate::quorum::format::encode;
use crate::quorum::format::pair::HEADER_BYTES;
use crate::quorum::format::records::{IMPORTED_SNAPSHOT, LogId, StoredSnapshot, StoredVote, Vote};
use crate::quorum::ids::raft_id;
use crate::quorum::inspect::Inspection;
use crate::quorum::journal::VOTE_BYTES;
use crate::quorum::slots::Slots;
use crate::quorum::{Folder, Snapshot, Voter};

/// The minimum capacity of an import's log and snapshot files.
#[derive(Clone, Copy, Debug)]
pub struct Footprint {
    log_bytes: u64,
    snapshot_bytes: u64,
}

impl Footprint {
    /// The total size of the vote, log and snapshot files (two of each), if each log and snapshot file has a
    /// capacity of at least `file_bytes`.
    #[must_use]
    pub fn total_bytes(self, file_bytes: u64) -> u64 {
        let capacities = [VOTE_BYTES, self.log_bytes.max(file_bytes), self.snapshot_bytes.max(file_bytes)];
        capacities.iter().map(|bytes| 2 * (HEADER_BYTES + bytes.next_multiple_of(HEADER_BYTES))).sum()
    }
}

pub(super) struct Seed<'a> {
    pub(super) snapshot: Snapshot,
    pub(super) voters: &'a BTreeMap<BrokerId, Voter>,
    pub(super) term: i32,
}

impl Seed<'_> {
    /// The Raft log id at which the imported snapshot ends. Different imports get different ids.
    fn last(&self) -> LogId {
        let id = self.snapshot.id;
        LogId { term: id.epoch.0.unsigned_abs().into(), index: id.end.0.unsigned_abs() }
    }

    fn stored_snapshot(&self) -> Vec<u8> {
        let nodes: BTreeMap<_, _> =
            self.voters.iter().map(|(id, voter)| (raft_id(*id), voter.clone())).collect();
        let membership = Membership::new(vec![nodes.keys().copied().collect()], nodes);
        let meta = SnapshotMeta {
            last_log_id: Some(self.last().into()),
            last_membership: StoredMembership::new(Some(self.last().into()), membership),
            snapshot_id: IMPORTED_SNAPSHOT.to_owned(),
        };
        let Snapshot { id, bytes } = self.snapshot.clone();
        encode(&StoredSnapshot { meta: (&meta).into(), end: id.end.0, epoch: id.epoch.0, bytes })
    }

    /// The space needed for the log and snapshot files. It includes headroom, because one broker registration can
    /// write a record for every partition and enlarge the snapshot.
    pub(super) fn footprint(&self) -> Footprint {
        let bytes = self.stored_snapshot().len() as u64;
        Footprint { log_bytes: bytes + bytes / 2, snapshot_bytes: bytes + bytes / 4 + 1024 }
    }

    pub(super) fn write(&self, disk: &Folder, file_bytes: u64) -> io::Result<()> {
        let Footprint { log_bytes, snapshot_bytes } = self.footprint();
        let blank = Inspection::read(disk, None)?;
        let vote = Vote { term: self.term.unsigned_abs().into(), voted_for: None, elected: false };
        Slots::reset(disk, &blank.vote_files, VOTE_BYTES, &encode(&StoredVote { vote, floor: None }))?;
        Slots::reset(disk, &blank.log_files, log_bytes.max(file_bytes), &encode(&Some(self.last())))?;
        let capacity_bytes = snapshot_bytes.max(file_bytes);
        Ok(Slots::reset(disk, &blank.snapshot_files, capacity_bytes, &self.stored_snapshot())?)
    }
}
