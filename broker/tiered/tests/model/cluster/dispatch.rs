//! Carries out one operation.

use super::Cluster;
use super::node::Node;
use crate::model::coverage::Circumstance;
use crate::model::failure::Checked;
use crate::model::sequence::Operation::{self, *};
use crate::model::sequence::Work;

impl Cluster<'_> {
    /// Applies `operation` to the simulated cluster. Returns whether it had any effect.
    pub(super) fn apply(&mut self, operation: Operation) -> Checked<bool> {
        let replicas = self.setup.replicas;
        let id = |node: usize| node % replicas;
        match operation {
            Produce(batch) => self.produce(batch),
            EndTransaction { producer } => self.end_transaction(producer),
            Retry { producer } => self.retry(producer),
            Consume { node, max_bytes } => self.consume(id(node), max_bytes),
            CommitOffsets { node } => self.commit_offsets(id(node)),
            ProduceToNeighbor { node, kib } => Ok(self.produce_to_neighbor(id(node), kib)),

            Fetch { node, max_bytes } => self.fetch(id(node), max_bytes),
            CatchUp => self.catch_up(),
            Elect { node } => self.elect(id(node)),
            ShrinkIsr { node } => Ok(self.shrink_isr(id(node))),

            Wait { is_long } => self.wait(is_long),
            SetCleanup(cleanup) => self.set_cleanup(cleanup),
            SetRetention(retention) => self.set_retention(retention),
            SetTiering(tiering) => Ok(self.set_tiering(tiering)),

            Checkpoint { node } => self.checkpoint(id(node)),
            ApplyRetention { node } => Ok(self.apply_retention(id(node))),
            Scrub { node } => Ok(self.scrub(self.prefer(node, |it| !it.harmed.is_empty()))),
            Compact { node, steps } => Ok(self.compact(id(node), steps)),
            Move { node, steps } => self.begin_move(id(node), steps),
            CancelMove { node } => Ok(self.cancel_move(self.prefer(node, |it| it.has_paused(Work::Move)))),
            Tier { node, is_short_of_space, steps } => self.tier(id(node), is_short_of_space, steps),
            Repair { node, pauses } => self.repair(self.prefer(node, Node::has_damage), pauses),
            Resume { node, work, steps } => {
                self.resume(self.prefer(node, |it| it.has_paused(work)), work, steps)
            }

            Stop { node, how, restarts } => {
                Ok(self.stop(id(node), how) | (restarts && self.start(id(node))?))
            }
            Start { node } => self.start(self.prefer(node, |it| it.process.is_none())),
            CrashAfter { node, changes, how } => {
                self.nodes[id(node)].planned_crash = how;
                self.machine.disks(id(node)).die_after(changes);
                Ok(true)
            }
            CorruptBatch { node, choice, zeroes } => self.corrupt_batch(id(node), choice, zeroes),
            RemoveDerivedFile { node, choice } => self.remove_derived_file(id(node), choice),
            FillDisk { node, free_bytes } => Ok(self.fill_disk(id(node), free_bytes)),
            FreeDisk { node } => Ok(self.free_disk(id(node))),
            RemoveDisk { node } => self.remove_disk(id(node)),
            ReturnDisk { node } => self.return_disk(self.prefer(node, |it| it.removed_disk.is_some())),
            SetStore(state) => Ok(self.set_store(state)),
            DamageObject { choice, how } => {
                Ok(self.machine.store().damage(self.topic.id.topic_id, choice, how))
            }

            DeleteRecords { percent } => self.delete_records(percent),
            DeleteOldestSegment { node } => self.delete_oldest_segment(id(node)),
            DropDamaged { node, force } => self.drop_damaged(self.prefer(node, Node::has_damage), force),
            RemoveSegments { node, first, count, then } => {
                self.remove_segments(id(node), first..first + count, then)
            }
            AdoptStrays { as_new_topic } => self.adopt_strays(as_new_topic),
            ImportFromKafka { node } => self.import_from_kafka(id(node)),
        }
    }

    /// Picks the first node, starting at `node`, for which `applies` holds, so that few random operations are
    /// no-ops.
    fn prefer(&self, node: usize, applies: impl Fn(&Node) -> bool) -> usize {
        let mut ids = self.node_ids().map(|step| (node + step) % self.setup.replicas);
        ids.find(|id| applies(&self.nodes[*id])).unwrap_or(node % self.setup.replicas)
    }

    /// The conditions that currently hold on any node, for coverage statistics.
    pub(super) fn circumstances(&self) -> Vec<Circumstance> {
        let mut found = Vec::new();
        for process in self.nodes.iter().filter_map(|node| node.process.as_ref()) {
            let log = &process.replica.log;
            let candidates = [
                (Circumstance::Move, process.relocation.is_some()),
                (Circumstance::Compaction, process.compaction.is_some()),
                (Circumstance::Upload, process.round.is_some()),
                (Circumstance::Repair, process.repair.is_some()),
                (Circumstance::Damaged, log.has_holes()),
                (Circumstance::Saturated, log.is_saturated()),
                (Circumstance::Offloaded, log.start_offset() < log.local_start_offset()),
            ];
            found.extend(candidates.into_iter().filter(|(_, holds)| *holds).map(|(it, _)| it));
        }
        found
    }
}
