//! Frees space in a saturated (full) log directory, by splitting and compacting segments in steps small enough to fit
//! into the directory's reserved space.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use wire::ids::TopicPartition;

use super::Compactor;
use crate::PartitionLog;
use crate::clock::now_ms;
use crate::directory::State;
use crate::log::io::account::BLOCK_BYTES;
use crate::log::{Compaction, Reclamation, ReclamationPolicy, Step, Steps, Trial};
use crate::partition::Partition;

/// The minimum backoff before an interrupted split or compaction of a log is retried.
pub(super) const RETRY: Duration = Duration::from_secs(2);

/// NFS and ZFS report a much larger block size than a small file takes there.
const BLOCK_BYTES_MAX: u64 = 64 << 10;

/// The logs to skip when freeing space, each with the time at which its backoff ends.
pub(super) type Deferred = HashMap<TopicPartition, Instant>;

/// Backs off in proportion to the time spent since `began`, so that retries on a large log do not monopolize the disk.
pub(super) fn defer(deferred: &mut Deferred, log: &PartitionLog, began: Instant, least: Duration) {
    deferred.insert(log.topic_partition().clone(), Instant::now() + least.max(4 * began.elapsed()));
}

impl Compactor {
    /// Splits or compacts each log to free space.
    pub(super) fn reclaim_space(&self, deferred: &mut Deferred) {
        deferred.retain(|_, until| *until > Instant::now());
        let mut logs = self.own_logs();
        logs.retain(|log| !deferred.contains_key(log.topic_partition()));
        let is_urgent = self.directory.is_reserve_low();
        let block_bytes = self.directory.last_space().block_bytes.clamp(BLOCK_BYTES, BLOCK_BYTES_MAX);
        for log in &logs {
            if self.directory.state() != State::Saturated {
                return;
            }
            let place = log.place();
            let began = Instant::now();
            let is_internal = self.is_internal;
            let policy =
                ReclamationPolicy { may_compact: self.is_enabled, is_urgent, is_internal, block_bytes };
            let Some(Some(reclamation)) = place.change_in_step(|log| log.plan_reclamation(policy, now_ms()))
            else {
                continue;
            };

            let work = AssertUnwindSafe(|| self.run_reclamation(log, &place, reclamation));
            if !matches!(std::panic::catch_unwind(work), Ok(Some(()))) {
                defer(deferred, log, began, RETRY);
            }
        }
    }

    /// Runs a split or compaction to free space. `None` if the log is to be left alone for a while.
    fn run_reclamation(&self, log: &PartitionLog, place: &Partition, reclamation: Reclamation) -> Option<()> {
        let before_bytes = log.size_bytes();
        // Flush before each: the newer record of a key must be durable before compaction removes the older ones.
        let done = match reclamation {
            Reclamation::Split(split) => {
                place.flush().ok()?;
                place.split(split).filter(|is_split| *is_split).map(drop)
            }
            Reclamation::Compact(trial) => {
                let Some(compaction) = self.run_trial(place, trial)? else {
                    return log.topic_partition().topic.is_internal().then_some(());
                };
                place.flush().ok()?;
                self.compact_in_steps(place, compaction).filter(|is_complete| *is_complete).map(drop)
            }
        };
        self.directory.outdate_checkpoints();
        let partition = log.topic_partition();
        let after_bytes = log.size_bytes();
        if after_bytes < before_bytes && !partition.topic.is_internal() {
            tracing::info!(%partition, before_bytes, after_bytes, "freed space in a saturated log directory");
        }
        done
    }

    /// Returns the compaction to run, if it frees space.
    fn run_trial(&self, place: &Partition, trial: Trial) -> Option<Option<Compaction>> {
        let verdict = place.prepare_step(|| trial.run(self.keys_bytes(), &self.directory.is_closing))?;
        place.change_in_step(|log| log.plan_after_trial(verdict, now_ms()))
    }

    /// Compacts a few segments at a time. Returns whether there was room for each, or `None` if it was interrupted.
    /// Completed steps are kept.
    pub(super) fn compact_in_steps(&self, place: &Partition, mut compaction: Compaction) -> Option<bool> {
        let stop = &self.directory.is_closing;
        let mut is_complete = true;
        loop {
            let mut steps = place.prepare_step(|| compaction.into_steps(self.keys_bytes(), stop))?;
            is_complete &= self.run_steps(place, &mut steps)?;
            let Some(unread) = steps.finish() else { return Some(is_complete) };
            compaction = place.change_in_step(|log| log.plan_unread(&unread, now_ms()))??;
            place.flush().ok()?;
        }
    }

    /// Runs one pass over the log. Returns whether it skipped no segment.
    fn run_steps(&self, place: &Partition, steps: &mut Steps) -> Option<bool> {
        let stop = &self.directory.is_closing;
        let mut is_complete = true;
        loop {
            let room = self.directory.step_room();
            let skipped = match place.prepare_step(|| steps.next(room, stop))? {
                Step::Written(compacted) => {
                    place.install_step(|log| log.install(compacted, now_ms()))?;
                    continue;
                }
                Step::TooLarge(segment) => {
                    // An online directory must also remove records that take little space.
                    let is_online = self.directory.state() == State::Online;
                    let gain_bytes = if is_online { segment.size_bytes } else { segment.gain_bytes };
                    let base = segment.base_offset;
                    if place.split(place.change(|log| Ok(log.plan_split(base, base, gain_bytes)))?)? {
                        continue;
                    }
                    segment
                }
                Step::Shared(segment) => segment,
                Step::Done => return Some(is_complete),
            };
            steps.skip(skipped);
            is_complete = false;
        }
    }
}
