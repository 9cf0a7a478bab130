//! Simulates log repair and `--drop-damaged`. Repair sources are chosen as in `replica/repair_source.rs`.

use storage::log::ReadError;
use storage::{
    PartitionError, Prepared, ProducerSnapshot, RepairError, Repairer, Sources, Supply, Unsupplied,
};
use wire::ids::Offset;

use super::Cluster;
use super::consume::FetchError;
use super::fetch::FETCH_BYTES;
use crate::model::failure::{Checked, fail};
use crate::model::machine::ready;

/// An upper bound on the steps of one repair. Each step replaces one damaged range or one segment's worth of batches,
/// and no log in this test needs that many.
const PATCHES_MAX: usize = 300;

/// The sources from which a node can repair its log: the other replicas and remote storage.
struct Copies<'a, 'b> {
    cluster: &'a mut Cluster<'b>,
    node: usize,
    /// The replicas to repair from, ISR members first. Remote storage is tried last.
    replicas: Vec<usize>,
    is_store_listed: bool,
}

impl Sources for Copies<'_, '_> {
    fn count(&self) -> usize {
        self.replicas.len() + usize::from(self.cluster.topic.was_tiered())
    }

    async fn fetch(&mut self, source: usize, from: Offset, max_bytes: usize) -> Supply {
        let max_bytes = max_bytes.min(FETCH_BYTES);
        let Some(&other) = self.replicas.get(source) else {
            let remote = self.cluster.replica(self.node).unwrap().remote;
            self.is_store_listed =
                self.is_store_listed || self.cluster.run_remote(self.node, remote.refresh()).is_ok();
            return match self.is_store_listed {
                true => self.cluster.run_remote(self.node, remote.supply(from, max_bytes)),
                false => Supply::Unreachable,
            };
        };

        let Some(log) = self.cluster.replica(other).map(|replica| replica.log) else {
            return Supply::Unreachable;
        };
        let committed = log.high_watermark();
        match self.cluster.read(other, from..log.end_offset(), max_bytes, false) {
            Ok(fetched) => Supply::Batches(fetched.batches, committed),
            Err(FetchError::Local(PartitionError::Read(
                ReadError::Damaged(_) | ReadError::OutOfRange { .. },
            ))) => Supply::Lacking,
            Err(FetchError::Remote(error)) if error.is_loss() => Supply::Lacking,
            Err(_) => Supply::Unreachable,
        }
    }

    async fn producers_at(&mut self, offset: Offset) -> Option<ProducerSnapshot> {
        let remote = self.cluster.replica(self.node).unwrap().remote;
        self.cluster.run_remote(self.node, remote.refresh()).ok()?;
        self.cluster.run_remote(self.node, remote.producers_at(offset))
    }
}

impl Cluster<'_> {
    /// Runs the automatic log repair that a broker performs without an operator.
    pub(super) fn repair(&mut self, node: usize, pauses: bool) -> Checked<bool> {
        let unsupplied = if self.leader == Some(node) { Unsupplied::DropUnsynced } else { Unsupplied::Keep };
        self.repair_with(node, unsupplied, pauses)
    }

    /// Repairs the node's log. Returns whether it had any damage.
    pub(super) fn repair_with(&mut self, node: usize, unsupplied: Unsupplied, pauses: bool) -> Checked<bool> {
        let Some(log) = self.replica(node).map(|replica| replica.log) else { return Ok(false) };
        if self.leader.is_some() && !self.isr.contains(&node) {
            self.truncate_damaged_tail(node)?;
        }
        self.install_paused_repair(node)?;
        let mut replicas: Vec<_> = self.node_ids().filter(|other| *other != node).collect();
        replicas.sort_by_key(|other| !self.isr.contains(other));
        let is_awaited: Vec<_> = replicas.iter().map(|other| self.isr.contains(other)).collect();

        let damage = log.damage_in_repair_order();
        for offsets in damage.iter().map(|damage| &damage.offsets) {
            for patches in 0.. {
                if patches == PATCHES_MAX {
                    fail!(NoProgress, "node {node}: the repair of {offsets:?} does not end");
                }
                let copies =
                    Copies { cluster: self, node, replicas: replicas.clone(), is_store_listed: false };
                let mut repairer = Repairer::new(&log, copies, unsupplied);
                let prepared = ready(repairer.prepare(offsets));
                let unreachable = repairer.unreachable().clone();
                let result = match prepared {
                    Ok(None) => break,
                    Ok(Some(prepared)) if pauses => {
                        self.nodes[node].process().repair = Some(prepared);
                        return Ok(true);
                    }
                    Ok(Some(prepared)) => self.install(prepared, !unreachable.is_empty()),
                    Err(error) => Err(error),
                };

                let is_pending = unreachable.iter().any(|source| is_awaited.get(*source) != Some(&false));
                // `Undecidable` means that the lost range may have held the marker of any of several transactions, so
                // an operator must step in even if the cause was only a power loss. The test allows a manual repair
                // only after corruption, so mark the node as corrupted.
                self.nodes[node].was_corrupted |= matches!(result, Err(RepairError::Undecidable(_)));
                match result {
                    Ok(()) if !self.is_impaired(node) => continue,
                    Err(RepairError::Log(error)) => self.excuse_repair(node, error)?,
                    Err(_) if !is_pending => drop(log.mark_unrepairable(offsets)),
                    _ => {}
                }
                break;
            }
        }
        Ok(!damage.is_empty())
    }

    /// Runs `--drop-damaged` on the node. If that cannot abort every affected transaction and `force` is set, retries
    /// with `--force`, which leaves the outcome of those transactions unspecified.
    pub(super) fn drop_damaged(&mut self, node: usize, force: bool) -> Checked<bool> {
        let had_damage = self.repair_with(node, Unsupplied::Drop, false)?;
        let Some(log) = self.replica(node).map(|replica| replica.log).filter(|_| force) else {
            return Ok(had_damage);
        };
        let damage = log.damage_in_repair_order();
        let offsets = damage.iter().flat_map(|damage| damage.offsets.start.0..damage.offsets.end.0);
        self.oracle.allowed.forced.extend(offsets);
        self.repair_with(node, Unsupplied::ForceDrop, false)?;
        Ok(had_damage)
    }

    pub(super) fn install_paused_repair(&mut self, node: usize) -> Checked<bool> {
        let Some(prepared) = self.nodes[node].process().repair.take() else { return Ok(false) };
        if let Err(RepairError::Log(error)) = self.install(prepared, false) {
            self.excuse_repair(node, error)?;
        }
        Ok(true)
    }

    /// Writes the prepared repair to the log. If the repair drops records, tells the oracle to accept the loss of
    /// each record that was deletable anyway or may have been compacted away before compaction was disabled. With
    /// `ignores_source`, an unreachable repair source was skipped, so every loss is accepted.
    fn install(&mut self, prepared: Prepared, ignores_source: bool) -> Result<(), RepairError> {
        let mut dropped = Vec::new();
        let result = ready(prepared.install(&mut dropped));
        let offsets = dropped.iter().flat_map(|offsets| offsets.start.0..offsets.end.0);
        let was_compacted =
            |offset: i64| !self.topic.config().compact && self.oracle.may_lack(offset..offset + 1);
        let was_deleted = |offset: i64| offset < self.oracle.allowed.deletable;
        let lost =
            Vec::from_iter(offsets.filter(|it| ignores_source || was_deleted(*it) || was_compacted(*it)));
        self.oracle.allowed.lost.extend(lost);
        result
    }

    fn excuse_repair(&self, node: usize, error: PartitionError) -> Checked {
        match error {
            // These errors are expected if the log moved to another directory during the repair.
            PartitionError::Closed | PartitionError::Unavailable(_) => Ok(()),
            error => self.unless_impaired::<()>(node, Err(error)).map(drop),
        }
    }
}
