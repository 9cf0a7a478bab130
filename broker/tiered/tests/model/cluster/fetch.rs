//! Replication, as in `replica/{fetch/read,fetch_state,partition,remote_restart}.rs`.

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::log::ReadError;
use storage::{PartitionError, PartitionLog, StoredRecords};
use wire::ids::{LeaderEpoch, Offset};

use super::Cluster;
use super::node::Replica;
use crate::model::failure::{Checked, fail};
use crate::model::machine::ready;

/// The maximum fetch size. A larger fetch would return a file slice instead of batches in memory.
pub(super) const FETCH_BYTES: usize = 60_000;
/// A bound on the fetches needed to catch up. Each reads from one segment, and no log has this many segments.
const FETCHES_MAX: usize = 500;

/// The result of checking a follower's last leader epoch against the leader's log.
enum Agreement {
    Agrees,
    Diverges(LeaderEpoch, Offset),
    OutOfRange,
    /// The logs cannot be compared: the leader lacks the follower's last epoch, but that epoch may have been in a
    /// damaged range of the leader's log.
    Unknown,
}

fn compare(leader: &PartitionLog, follower: &PartitionLog) -> Agreement {
    let Some(last) = follower.latest_epoch() else { return Agreement::Agrees };
    let (epoch, end) = match leader.end_offset_for_epoch(last) {
        Some(found) => found,
        None if leader.latest_epoch().is_none_or(|latest| latest < last) => {
            (leader.latest_epoch().unwrap_or_default(), leader.end_offset())
        }
        None => return Agreement::OutOfRange,
    };
    if epoch < last && leader.damage().iter().any(|damage| damage.offsets.end == end) {
        return Agreement::Unknown;
    }
    if epoch < last || end < follower.end_offset() {
        Agreement::Diverges(epoch, end)
    } else {
        Agreement::Agrees
    }
}

pub(super) fn into_bytes(records: &StoredRecords) -> Bytes {
    match records {
        StoredRecords::Read(pieces) => pieces.concat().into(),
        StoredRecords::Slice(slice, _) => slice.read().unwrap(),
    }
}

fn position(log: &PartitionLog) -> impl PartialEq + use<> {
    (log.start_offset(), log.high_watermark(), log.end_offset(), log.latest_epoch())
}

impl Cluster<'_> {
    /// Truncates damage at the end of the node's log, as a broker does when it becomes a follower.
    pub(super) fn truncate_damaged_tail(&mut self, node: usize) -> Checked {
        let log = self.replica(node).unwrap().log;
        if std::mem::take(&mut self.nodes[node].process().is_idle) && log.has_holes() {
            self.unless_impaired(node, ready(log.truncate_damaged_tail()))?;
            self.observe(node);
        }
        Ok(())
    }

    pub(super) fn catch_up(&mut self) -> Checked<bool> {
        self.replicate_to(&self.node_ids().collect())
    }

    /// Runs fetches on the followers in `nodes` until they make no more progress. Returns whether they made any.
    pub(super) fn replicate_to(&mut self, nodes: &BTreeSet<usize>) -> Checked<bool> {
        for round in 0..FETCHES_MAX {
            let mut has_changed = false;
            for node in nodes {
                has_changed |= self.fetch(*node, FETCH_BYTES)?;
            }
            if !has_changed {
                return Ok(round > 0);
            }
        }
        fail!(NoProgress, "the followers do not stop fetching")
    }

    /// Simulates one follower fetch from the leader. Returns whether any state changed.
    pub(super) fn fetch(&mut self, node: usize, max_bytes: usize) -> Checked<bool> {
        let Some(((leader, source), replica)) = self.leading().zip(self.replica(node)) else {
            return Ok(false);
        };
        if leader == node || self.machine.disks(node).has_died() || self.machine.disks(leader).has_died() {
            return Ok(false);
        }
        let log = &replica.log;
        let before = (position(log), self.nodes[node].fetched);
        self.truncate_damaged_tail(node)?;

        let from = log.end_offset();
        match compare(&source.log, log) {
            Agreement::Unknown => {}
            Agreement::Diverges(epoch, end) => {
                let own_end = log.end_offset_for_epoch(epoch).map_or(end, |(_, own_end)| own_end);
                self.unless_impaired(node, ready(log.truncate_to(end.min(own_end))))?;
            }
            Agreement::OutOfRange => self.restart_at_leader_start(node, log, &source.log)?,
            Agreement::Agrees if from < source.log.start_offset() || from > source.log.end_offset() => {
                self.restart_at_leader_start(node, log, &source.log)?;
            }
            Agreement::Agrees if from < source.log.local_start_offset() => {
                self.restart_from_remote(node, &replica, &source.log)?;
            }
            Agreement::Agrees => self.copy(node, log, (leader, &source.log), max_bytes)?,
        }
        self.observe(node);
        Ok(before != (position(log), self.nodes[node].fetched))
    }

    fn copy(
        &mut self,
        node: usize,
        log: &PartitionLog,
        (leader, source): (usize, &PartitionLog),
        max_bytes: usize,
    ) -> Checked {
        let from = log.end_offset();
        self.nodes[node].followed = self.oracle.epoch;
        self.note_fetch(node, from.0);
        let found = match ready(source.find(from, max_bytes, source.end_offset(), true)) {
            Err(PartitionError::Read(ReadError::Damaged(_))) => None,
            found => self.unless_impaired(leader, found)?,
        };
        let Some(batches) = found.as_ref().map(into_bytes) else { return Ok(()) };

        let truncated = ready(log.truncate_incomparable(source.start_offset(), self.oracle.epoch));
        if self.unless_impaired(node, truncated)?.is_none() {
            return Ok(());
        }
        let appended = match (batches.is_empty(), self.isr.contains(&node)) {
            (true, _) => Ok(()),
            (false, true) => ready(log.append_follower_from_reserve(batches, self.oracle.epoch)).map(drop),
            (false, false) => ready(log.append_follower(batches, self.oracle.epoch)).map(drop),
        };
        if self.unless_impaired(node, appended)?.is_none() {
            self.shrink_isr(node);
        }

        let end = log.end_offset();
        log.set_high_watermark(log.high_watermark().max(source.high_watermark().min(end)));
        if source.start_offset() > log.start_offset() {
            self.unless_impaired(node, ready(log.set_start_offset(source.start_offset().min(end))))?;
        }
        Ok(())
    }

    fn restart_at_leader_start(&mut self, node: usize, log: &PartitionLog, source: &PartitionLog) -> Checked {
        let start = source.start_offset();
        if start > log.end_offset() || log.latest_epoch().is_none() {
            self.nodes[node].synced = 0;
            let truncated = self.unless_impaired(node, ready(log.truncate_fully_and_start_at(start)))?;
            if truncated.is_some() {
                self.nodes[node].followed = self.oracle.epoch;
            }
        }
        Ok(())
    }

    fn restart_from_remote(&mut self, node: usize, replica: &Replica, source: &PartitionLog) -> Checked {
        let leader_has = |epoch, end| {
            let found = source.end_offset_for_epoch(epoch).filter(|(found, _)| *found == epoch);
            std::future::ready(found.is_some_and(|(_, epoch_end)| epoch_end >= end))
        };
        let finding =
            replica.remote.find_restart(source.start_offset(), source.local_start_offset(), leader_has);
        // Ignore a failure: the next fetch retries, and the test fails later if the follower never rejoins the
        // ISR.
        let Ok(restart) = self.run_remote(node, finding) else { return Ok(()) };

        self.nodes[node].synced = 0;
        let continued = ready(replica.log.continue_after(restart.history, restart.producers));
        if self.unless_impaired(node, continued)?.is_some() {
            self.nodes[node].followed = self.oracle.epoch;
        }
        Ok(())
    }
}
