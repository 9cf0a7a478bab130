//! Simulates a log directory's background tasks, and replica moves between directories.

use storage::simulation::Task;
use storage::{Pace, RelocateError};

use super::Cluster;
use super::node::Replica;
use crate::model::failure::{Checked, fail};
use crate::model::machine::Job;
use crate::model::sequence::Work;

impl Cluster<'_> {
    /// Runs the node's checkpoint task. Returns whether the log is known to be synced.
    pub(super) fn checkpoint(&mut self, node: usize) -> Checked<bool> {
        let Some(Replica { manager, log, .. }) = self.replica(node) else { return Ok(false) };
        manager.run_task(Task::Checkpoint);
        if self.is_impaired(node) {
            return Ok(false);
        }
        self.nodes[node].synced = log.end_offset().0;
        Ok(true)
    }

    /// Runs the node's retention task. Returns whether a segment was deleted.
    pub(super) fn apply_retention(&self, node: usize) -> bool {
        let Some(Replica { manager, log, .. }) = self.replica(node) else { return false };
        let before_bytes = log.size_bytes();
        manager.run_task(Task::Retention);
        log.size_bytes() < before_bytes
    }

    /// Runs the node's scrubber. Returns whether it found damage.
    pub(super) fn scrub(&self, node: usize) -> bool {
        let Some(Replica { manager, log, .. }) = self.replica(node) else { return false };
        let before = log.damage_count();
        manager.run_task(Task::Scrub);
        log.damage_count() > before
    }

    /// Runs compaction on the node. Returns whether it changed the segments, or is about to.
    pub(super) fn compact(&mut self, node: usize, steps: Option<usize>) -> bool {
        let Some(Replica { manager, log, .. }) = self.replica(node) else { return false };
        let process = self.nodes[node].process();
        // End any paused compaction first, because a log directory has only one compaction thread.
        process.compaction = None;

        let before = log.local_segments();
        let compact = move || manager.run_task(Task::Compaction);
        match steps {
            None => compact(),
            steps => process.compaction = Job::new(self.machine, compact).run(steps),
        }
        process.compaction.is_some() || log.local_segments() != before
    }

    pub(super) fn begin_move(&mut self, node: usize, steps: Option<usize>) -> Checked<bool> {
        let Some(replica) = self.replica(node) else { return Ok(false) };
        let Some(target) = replica.other_directory() else { return Ok(false) };
        match replica.manager.relocate(replica.log.topic_partition(), target) {
            Ok(()) => {}
            Err(RelocateError::InProgress(_) | RelocateError::Unavailable(_)) => return Ok(false),
            Err(error) => fail!(Refused, "node {node} cannot move its log: {error}"),
        }
        let relocation = self.machine.take_spawned().and_then(|job| job.run(steps));
        let has_effect = relocation.is_some() || replica.log.directory() == target;
        self.nodes[node].process().relocation = relocation;
        Ok(has_effect)
    }

    pub(super) fn cancel_move(&mut self, node: usize) -> bool {
        let Some(Replica { manager, log, .. }) = self.replica(node) else { return false };
        manager.pace_relocation(log.topic_partition(), Pace::Cancelled);
        self.nodes[node].process().relocation.take().is_some()
    }

    /// Resumes the node's paused `work`. Returns false if there was none.
    pub(super) fn resume(&mut self, node: usize, work: Work, steps: Option<usize>) -> Checked<bool> {
        let Some(process) = &mut self.nodes[node].process else { return Ok(false) };
        let job = match work {
            Work::Move => &mut process.relocation,
            Work::Compaction => &mut process.compaction,
            Work::Upload => return self.resume_round(node, steps),
            Work::Repair => return self.install_paused_repair(node),
        };
        let was_paused = job.is_some();
        *job = job.take().and_then(|job| job.run(steps));
        Ok(was_paused)
    }

    pub(super) fn finish_work(&mut self, node: usize) -> Checked {
        for work in [Work::Compaction, Work::Repair, Work::Upload, Work::Move] {
            self.resume(node, work, None)?;
        }
        Ok(())
    }
}
