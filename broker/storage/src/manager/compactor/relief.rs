//! Frees space in a saturated directory, in steps that fit into its reserve.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use wire::ids::TopicPartition;

use super::{Compactor, KEYS_BYTES_MAX};
use crate::clock::now_ms;
use crate::directory::{Access, State};
use crate::log::{Compaction, CompactionError, Log, Relief, ReliefPolicy, Split, Step};
use crate::partition::Partition;
use crate::{FileError, PartitionLog};

/// The shortest pause for a log whose work was interrupted.
const RETRY: Duration = Duration::from_secs(2);

/// The logs that are skipped, each until the given time.
pub(super) type Deferred = HashMap<TopicPartition, Instant>;

impl Compactor {
    /// Does the work that frees space in each log, the internal topics first: commits depend on them.
    pub(super) fn relieve(&self, deferred: &mut Deferred) {
        deferred.retain(|_, until| *until > Instant::now());
        let mut logs = self.logs.current.within(&self.directory);
        logs.retain(|log| log.is_configured() && !deferred.contains_key(log.topic_partition()));
        let (internal, others): (Vec<_>, Vec<_>) =
            logs.into_iter().partition(|log| log.topic_partition().topic.is_internal());
        self.relieve_until_worked(&mut internal.iter(), deferred, false);
        let mut others = others.iter();
        while self.relieve_until_worked(&mut others, deferred, true) {
            self.relieve_until_worked(&mut internal.iter(), deferred, false);
        }
    }

    /// Relieves `logs`, or with `only_one` the first that has any work. Returns whether it stopped early.
    fn relieve_until_worked<'a>(
        &self,
        logs: &mut impl Iterator<Item = &'a PartitionLog>,
        deferred: &mut Deferred,
        only_one: bool,
    ) -> bool {
        let policy =
            ReliefPolicy { may_compact: self.is_enabled, is_urgent: self.directory.is_reserve_low() };
        for log in logs.take_while(|_| self.directory.state() == State::Saturated) {
            let (place, began) = (log.place(), Instant::now());
            let Some(Some(relief)) = change(&place, |log| log.plan_relief(policy, now_ms())) else {
                continue;
            };
            let work = AssertUnwindSafe(|| self.carry_out(log, &place, relief));
            if !matches!(std::panic::catch_unwind(work), Ok(Some(()))) {
                // Reading a large log again and again must not occupy the disk.
                deferred
                    .insert(log.topic_partition().clone(), Instant::now() + RETRY.max(4 * began.elapsed()));
            }
            if only_one {
                return true;
            }
        }
        false
    }

    /// `None` if the work was interrupted. Its completed steps stay.
    fn carry_out(&self, log: &PartitionLog, place: &Partition, relief: Relief) -> Option<()> {
        // The records that supersede others must survive a power loss before those are removed.
        place.flush().ok()?;
        let before_bytes = log.size_bytes();
        let done = match relief {
            Relief::Split(split) => self.split(place, split),
            Relief::Compact(compaction) => self.compact_in_steps(place, compaction),
        };
        self.directory.outdate_checkpoints();
        let (partition, after_bytes) = (log.topic_partition(), log.size_bytes());
        if after_bytes < before_bytes && !partition.topic.is_internal() {
            tracing::info!(%partition, before_bytes, after_bytes, "freed space in a saturated log directory");
        }
        done
    }

    fn compact_in_steps(&self, place: &Partition, compaction: Compaction) -> Option<()> {
        let stop = &self.directory.is_closing;
        let mut steps = self.read_and_write(place, || compaction.into_steps(KEYS_BYTES_MAX, stop))?;
        loop {
            let bytes_max = self.record_bytes_max();
            match self.read_and_write(place, || steps.next(bytes_max, stop))? {
                Step::Written(compacted) => self.install(place, |log| log.install(compacted, now_ms()))?,
                Step::TooLarge(base) => {
                    self.split(place, change(place, |log| Ok(log.plan_split(base, base)))?)?
                }
                Step::Done => return Some(()),
            }
        }
    }

    fn split(&self, place: &Partition, mut split: Split) -> Option<()> {
        // Each piece adds files, and the next one must still fit.
        let (stop, piece_bytes) = (&self.directory.is_closing, self.record_bytes_max() / 8 * 7);
        self.read_and_write(place, || split.prepare(piece_bytes, stop))?.then_some(())?;
        loop {
            self.read_and_write(place, || split.is_ready())?.then_some(())?;
            let bytes_max = self.record_bytes_max();
            let Some(piece) = self.read_and_write(place, || split.next(bytes_max, stop))? else {
                return Some(());
            };
            self.install(place, |log| log.install_piece(piece, now_ms()))?;
        }
    }

    /// The size of the records in one step. The rest of its space is for their indexes.
    fn record_bytes_max(&self) -> u64 {
        self.directory.step_bytes() / 4 * 3
    }

    /// Puts new files into the log, and removes the old ones at once.
    fn install(
        &self,
        place: &Partition,
        install: impl FnOnce(&mut Log) -> Result<bool, FileError>,
    ) -> Option<()> {
        crate::simulation::pause();
        let mut install = Some(install);
        let installed = change(place, |log| {
            let before_bytes = log.reader().size_bytes();
            let is_installed = install.take().map_or(Ok(false), |install| install(log))?;
            log.remove_deleted(i64::MAX)?;
            self.directory.refund(before_bytes.saturating_sub(log.reader().size_bytes()));
            Ok(is_installed)
        });
        installed?.then_some(())
    }

    /// Works beside the log's writer. A failure has had its consequence when this returns `None`.
    fn read_and_write<T>(
        &self,
        place: &Partition,
        work: impl FnOnce() -> Result<T, CompactionError>,
    ) -> Option<T> {
        let result = self.attempt(place, Access::Administer, work);
        place.announce_damage();
        result.ok()?
    }
}

fn change<T>(place: &Partition, work: impl FnMut(&mut Log) -> Result<T, FileError>) -> Option<T> {
    place.with(place.log().as_mut(), Access::Administer, work).ok()
}
