//! The damage of a partition's log, and the steps of its repair.

mod room;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::oneshot;
use wire::ids::{LeaderEpoch, Offset};

use super::{Partition, PartitionError, PartitionLog};
use crate::FileError;
use crate::clock::now_ms;
use crate::directory::{Access, ReserveUse, State};
use crate::log::{Damage, Log, Patch, Truncated};
use room::no_room;

/// The repair of one damaged range. Nothing in the log changes before [`install`](Self::install).
#[derive(Debug)]
pub struct Repair {
    place: Arc<Partition>,
    /// The replacement being written. `None` while a repair step has it on another thread, or after a step was
    /// cancelled.
    patch: Option<Patch>,
}

impl PartitionLog {
    /// The damaged ranges that are known so far, ordered by offset.
    #[must_use]
    pub fn damage(&self) -> Vec<Damage> {
        self.at().reader.damage()
    }

    /// Returns the damaged ranges in the order in which to repair them. If the disk has no room to copy a segment,
    /// the last range comes first. Such a repair must split the segment after the damaged range, which is impossible
    /// while the rest of the segment has damage too.
    #[must_use]
    pub fn damage_in_repair_order(&self) -> Vec<Damage> {
        let mut damage = self.damage();
        let place = self.place();
        if place.directory.state() == State::Saturated
            || place.directory.last_space().writable_bytes < place.reader.largest_segment_bytes()
        {
            damage.reverse();
        }
        damage
    }

    /// The number of damaged ranges found since the log was opened, repaired ones included.
    #[must_use]
    pub fn damage_count(&self) -> u64 {
        self.at().reader.damage_count()
    }

    /// Records that no replica could supply `offsets`, so that clients get a non-retriable error. Returns true if
    /// the range was newly marked.
    pub fn mark_unrepairable(&self, offsets: &Range<Offset>) -> bool {
        self.at().reader.mark_unrepairable(offsets)
    }

    /// Starts repairing the first damaged range in `offsets`. Returns `None` if no damage is left there.
    ///
    /// # Errors
    /// When the directory is offline, or has no room for a new file.
    pub async fn begin_repair(&self, offsets: Range<Offset>) -> Result<Option<Repair>, PartitionError> {
        self.begin_patch(move |log| log.begin_patch(&offsets, now_ms())).await
    }

    pub(super) async fn begin_patch(
        &self,
        begin: impl Fn(&mut Log) -> Result<Option<Patch>, FileError> + Send + 'static,
    ) -> Result<Option<Repair>, PartitionError> {
        let place = self.place();
        let directory = Arc::clone(&place.directory);
        let begin = move |log: &mut Log| {
            let patch = begin(log)?;
            match patch.as_ref().filter(|patch| !patch.repairs()).map(Patch::needed_bytes) {
                Some(needed_bytes) if needed_bytes > directory.copy_bytes_max() => {
                    Ok(Err(no_room(&directory, needed_bytes)))
                }
                _ => Ok::<_, FileError>(Ok(patch)),
            }
        };
        let patch = self.write(Access::Administer, begin).await??;
        Ok(patch.map(|patch| Repair { place, patch: Some(patch) }))
    }

    /// The start of the first range that the last power loss destroyed. `None` if records were appended since
    /// recovery.
    ///
    /// # Errors
    /// When its directory is offline.
    pub async fn first_unsynced_hole(&self) -> Result<Option<Offset>, PartitionError> {
        self.write(Access::Administer, |log| Ok::<_, FileError>(log.first_unsynced_hole())).await
    }

    /// Truncates the log at the first range that a power loss destroyed, as Kafka does. Use this only for a
    /// partition's sole replica, before it has led again. Transactions whose markers are truncated get new markers in
    /// leader epoch `epoch`.
    ///
    /// # Errors
    /// When the log cannot be truncated.
    pub async fn truncate_unsynced(&self, epoch: LeaderEpoch) -> Result<Option<Truncated>, PartitionError> {
        let directory = Arc::clone(&self.place().directory);
        let truncate = move |log: &mut Log| {
            let space = directory.refresh_space().filter(|_| directory.state() == State::Online);
            log.truncate_unsynced(epoch, space.map_or(0, |space| space.writable_bytes / 2), now_ms())
        };
        let truncated = self.write(Access::Administer, truncate).await?;
        self.at().directory.outdate_checkpoints();
        Ok(truncated)
    }

    /// Empties a follower's log if it ends exactly at the leader's log start offset, `leader_start`, with uncommitted
    /// records from an earlier leader epoch. The leader no longer has those offsets, so the records cannot be checked
    /// for divergence. If they did diverge, a transaction that they open would never get a marker.
    ///
    /// # Errors
    /// When the log cannot be truncated.
    pub async fn truncate_incomparable(
        &self,
        leader_start: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), PartitionError> {
        let end = self.end_offset();
        if end == leader_start && self.high_watermark() < end && self.latest_epoch() < Some(leader_epoch) {
            self.truncate_fully_and_start_at(end).await?;
        }
        Ok(())
    }

    /// Truncates damaged records at the end of the log, so that the replica can fetch them again.
    ///
    /// # Errors
    /// When the log cannot be truncated.
    pub async fn truncate_damaged_tail(&self) -> Result<(), PartitionError> {
        let truncate = |log: &mut Log| {
            let reader = log.reader();
            while let Some(last) = reader.damage().pop().filter(|it| it.offsets.end == reader.end_offset()) {
                log.truncate_to(last.offsets.start, now_ms())?;
                log.restart_without_snapshot(now_ms())?;
                // Such a log has its start offset only from a checkpoint, which may be another topic's. As a later
                // leader, it would make the other replicas delete the records before that.
                let history = reader.history();
                if history.epochs.is_empty() && history.start == history.end && history.start > Offset(0) {
                    log.truncate_fully_and_start_at(Offset(0), now_ms())?;
                }
            }
            Ok::<_, FileError>(())
        };
        self.write(Access::Administer, truncate).await?;
        self.at().directory.outdate_checkpoints();
        Ok(())
    }

    pub(crate) async fn declare_lost(&self, offsets: Range<Offset>) -> Result<(), PartitionError> {
        self.write(Access::Administer, move |log| log.declare_lost(offsets.clone(), now_ms())).await
    }

    /// Marks the offsets from the log end offset to `end` as damaged, because a lost directory of the partition had
    /// them. New records come after them.
    ///
    /// # Errors
    /// When the damaged range cannot be persisted.
    pub async fn lose_until(&self, end: Offset) -> Result<(), PartitionError> {
        self.write(Access::Administer, move |log| log.lose_until(end, now_ms())).await
    }
}

impl Repair {
    /// The offsets that still have to be fetched for this repair.
    #[must_use]
    pub fn wanted(&self) -> Range<Offset> {
        self.patch.as_ref().map(Patch::wanted).unwrap_or_default()
    }

    /// The base offset of the first of `batches`, if it is intact and does not diverge from this log.
    #[must_use]
    pub fn usable_from(&self, batches: Bytes, committed: Offset) -> Option<Offset> {
        self.patch.as_ref()?.usable_from(batches, committed)
    }

    /// Adds batches that were fetched from another replica, starting at the first offset still needed. `committed` is
    /// that replica's high watermark. Batches that are corrupt or diverge from this log are ignored.
    ///
    /// # Errors
    /// When they cannot be written.
    pub async fn add(&mut self, batches: Bytes, committed: Offset) -> Result<(), PartitionError> {
        let directory = Arc::clone(&self.place.directory);
        let add = move |patch: &mut Patch| {
            patch.add(batches.clone(), committed)?;
            let is_too_large =
                directory.state() == State::Saturated && patch.size_bytes() > directory.step_bytes();
            Ok(if is_too_large { Err(no_room(&directory, patch.size_bytes())) } else { Ok(()) })
        };
        Ok(self.write(add).await??)
    }

    /// Permanently drops the unrepaired records before `offset`. Only an operator may decide that.
    ///
    /// # Errors
    /// When their placeholder batches cannot be written.
    pub async fn drop_until(&mut self, offset: Offset) -> Result<(), PartitionError> {
        self.write(move |patch| patch.drop_until(offset)).await
    }

    /// Installs the repaired records in the log. Returns false if they do not cover enough of the damaged range, or
    /// the log has changed since the repair began.
    ///
    /// # Errors
    /// When the new segment cannot be written, or there is no room for it.
    pub async fn install(mut self) -> Result<bool, PartitionError> {
        if !self.run(Partition::make_room_for).await? {
            return Ok(false);
        }
        self.write(Patch::finish).await?;
        self.run(|place, patch| {
            place.with(place.log().as_mut(), Access::Administer, |log| log.install_patch(patch))
        })
        .await
    }

    pub(super) fn patch(&self) -> Result<&Patch, PartitionError> {
        self.patch.as_ref().ok_or(PartitionError::Internal)
    }

    pub(super) fn patch_mut(&mut self) -> Result<&mut Patch, PartitionError> {
        self.patch.as_mut().ok_or(PartitionError::Internal)
    }

    pub(super) async fn write<T: Send + 'static>(
        &mut self,
        mut work: impl FnMut(&mut Patch) -> Result<T, FileError> + Send + 'static,
    ) -> Result<T, PartitionError> {
        self.run(move |place, patch| {
            let attempt = || match work(patch) {
                // The repair's temporary file went away because the log was moved or deleted, so do not report a
                // disk failure.
                Err(_) if place.is_closed() => Ok(Err(PartitionError::Closed)),
                done => done.map(Ok),
            };
            place.directory.attempt(Access::Reserve(ReserveUse::Step), attempt)?
        })
        .await
    }

    /// Runs a repair step on a dedicated thread, because copying a segment would occupy one of the log directory's
    /// I/O threads for too long.
    async fn run<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&Partition, &mut Patch) -> Result<T, PartitionError> + Send + 'static,
    ) -> Result<T, PartitionError> {
        let place = Arc::clone(&self.place);
        let mut patch = self.patch.take().ok_or(PartitionError::Internal)?;
        let (sender, receiver) = oneshot::channel();
        let step = move || drop(sender.send((work(&place, &mut patch), patch)));
        if crate::simulation::is_active() {
            step();
        } else if let Err(error) = std::thread::Builder::new().name("repair".to_owned()).spawn(step) {
            tracing::warn!(%error, "cannot start a thread for a repair");
        }
        let (result, patch) = receiver.await.map_err(|_| PartitionError::Internal)?;
        self.patch = Some(patch);
        result
    }
}

impl Drop for Repair {
    fn drop(&mut self) {
        // Drop the patch on an I/O thread, because deleting its file would block the async runtime.
        let patch = self.patch.take();
        self.place.directory.writes.push(Box::new(move || drop(patch)));
    }
}
