//! One partition's log: a directory of segments in Apache Kafka's format.
//!
//! [`Log`] is its one writer; [`LogReader`]s read beside it and see whole batches only. Neither knows of
//! threads or of the state of the disk: every I/O error goes up as a [`FileError`]. After an append that
//! failed, the files are truncated to the last whole batch; if even that fails, the log takes no more writes
//! until it is opened again.

mod aborted;
mod append;
mod compaction;
mod config;
mod damage;
pub mod defaults;
mod duplicate;
mod epoch_rebuild;
mod epochs;
mod evidence;
mod filler;
mod fresh;
mod gaps;
mod history;
mod incoming;
mod index;
mod index_check;
mod indexer;
mod inherit;
mod invariants;
pub(crate) mod io;
mod listing;
mod names;
pub mod offline;
mod offload;
mod open;
mod outcome;
pub(crate) mod partition_metadata;
pub(crate) mod presence;
mod producers;
mod read;
mod recovery;
mod repair;
mod replay;
mod restore;
mod retention;
mod roll;
mod scan;
mod scrub;
mod seek;
mod segment;
mod segment_file;
mod segment_view;
mod sending;
mod slice;
mod tail_cache;
mod time_search;
mod transaction_index;
mod transactions;
mod truncate;
mod unsynced;
mod untimed;
mod validate;
mod verified;
mod view;
mod walk;
mod window;

pub use append::{AppendError, Appended, Origin};
pub use compaction::{Compacted, Compaction, CompactionError};
pub(crate) use compaction::{Relief, ReliefPolicy, Split, SplitBudget, Step, TombstoneHold};
pub use config::{ConfigError, LogConfig};
pub use damage::Damage;
pub(crate) use filler::without_dropped;
pub use history::{History, LocalSegment};
pub use incoming::{Incoming, RejectedRecords};
pub(crate) use names::{PARTITION_METADATA, is_log_file, with_unique_suffix};
pub(crate) use offload::has_remote_records;
pub use open::{LastStop, OpenError};
pub(crate) use producers::Producers;
pub use producers::{Producer, ProducerError};
pub use read::{LogReader, ReadError};
pub(crate) use repair::{Patch, Remaining, Superseded};
pub use restore::Restored;
pub(crate) use restore::put_aside;
pub use retention::Reclaimed;
pub use slice::{SendError, Slice};
pub use time_search::TimedOffset;
pub use transaction_index::AbortedTransaction;
pub use unsynced::Truncated;
pub use validate::RejectedRecord;
pub use view::Offsets;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use wire::batch::BatchHeader;
use wire::ids::{LeaderEpoch, Offset, ProducerId, TopicId};

use crate::FileError;
use damage::DamageList;
use io::DiskFile;
use names::Kind;
use roll::Tail;
use segment::Segment;
use view::Shared;

/// The writer of one partition's log.
#[derive(Debug)]
pub struct Log {
    folder: Arc<Path>,
    topic_id: Option<TopicId>,
    config: LogConfig,
    /// The state shared with readers.
    shared: Arc<Shared>,
    tail: Tail,
    producers: Producers,
    /// The highest recovery point that a checkpoint may name, also after the log was cut below it: what lies
    /// before is not checked after a crash.
    checkpointed: Offset,
    /// The time of the first append that is not synced yet.
    unsynced_ms: i64,
    /// The offset of the producers' latest snapshot.
    snapshot: Option<Offset>,
    /// The epochs changed since their checkpoint was written.
    epochs_changed: bool,
    /// Files of deleted segments, and when they were deleted.
    deleted: Vec<(PathBuf, i64)>,
    /// The directory was created by this process and is not synced yet. It holds nothing that must survive a
    /// crash.
    is_new: bool,
    /// The content of `plimsoll.damage`.
    saved_damage: DamageList,
    /// Whether `plimsoll.truncated` may exist.
    is_truncation_noted: bool,
    /// Whether a `plimsoll.local-start.N` may exist.
    may_have_local_start: bool,
    /// Whether its producers may lack the state of its remote records.
    has_forgotten_producers: bool,
    /// The offset in the name of `plimsoll.rolled.N`.
    rolled: Option<Offset>,
    /// From the recovery point to the end of the log, as they were when it was opened.
    recovered: Range<Offset>,
    /// The end of the last compaction. After one that passed an open transaction, it is beyond the clean part.
    compacted_until: Offset,
    /// The errno of the write that could not be undone.
    poisoned: Option<i32>,
}

impl Incoming {
    /// The size of the batches.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.batches.len()
    }

    /// Whether they are a transaction marker, or are [said](Self::freeing_space) to free space.
    pub(crate) fn frees_space(&self) -> bool {
        self.frees_space
            || BatchHeader::parse(&self.batches).is_ok_and(|header| header.attributes.is_control())
    }
}

impl Log {
    /// The directory that holds the log.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The topic's identity, from `partition.metadata`.
    #[must_use]
    pub const fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    /// The settings in effect.
    #[must_use]
    pub const fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Applies new settings from the next operation on.
    pub fn configure(&mut self, config: LogConfig) {
        self.shared.write().may_be_compacted = config.compact;
        self.config = config;
    }

    /// A reader, to be used beside this writer.
    #[must_use]
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.shared.clone())
    }

    /// Everything before this offset survives a crash: `recovery-point-offset-checkpoint` keeps it.
    #[must_use]
    pub fn recovery_point(&self) -> Offset {
        self.shared.read().recovery_point
    }

    /// The producers that are known, for `DescribeProducers`.
    pub fn active_producers(&self) -> impl Iterator<Item = (ProducerId, &Producer)> {
        self.producers.iter()
    }

    pub(crate) fn producer_count(&self) -> usize {
        self.producers.len()
    }

    /// Notes that this replica leads in `epoch`: what follows is its own.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        let mut view = self.shared.write();
        let end_offset = view.end_offset;
        self.epochs_changed |= view.epochs.begin(epoch, end_offset);
    }

    /// Whether the files are in order. Otherwise the log must be [reopened](Self::reopen) before it is
    /// written again.
    #[must_use]
    pub const fn is_writable(&self) -> bool {
        self.poisoned.is_none()
    }

    /// Refuses to write to a log whose files may end inside of a batch.
    fn check_writable(&self) -> Result<(), FileError> {
        match self.poisoned {
            None => Ok(()),
            Some(errno) => {
                let source = std::io::Error::from_raw_os_error(errno);
                Err(FileError::of("write, after an error that could not be undone, to", &self.folder)(source))
            }
        }
    }

    /// Takes no more writes: what is on disk is not known.
    fn poison_after(&mut self, error: &FileError) {
        tracing::error!(%error, folder = %self.folder.display(), "the log refuses writes until it is recovered");
        self.poisoned = Some(error.source.raw_os_error().unwrap_or(rustix::io::Errno::IO.raw_os_error()));
    }

    /// Takes no more writes until it is [reopened](Self::reopen): something with it ended half-way.
    pub fn poison(&mut self) {
        tracing::error!(folder = %self.folder.display(), "internal error: the log will be recovered before its next use");
        self.poisoned = Some(rustix::io::Errno::IO.raw_os_error());
    }

    /// The former name of [`poison`](Self::poison).
    #[deprecated(note = "renamed to `poison`")]
    pub fn distrust(&mut self) {
        self.poison()
    }

    /// Writes the epochs' checkpoint if they changed.
    fn save_epochs(&mut self) -> Result<(), FileError> {
        if self.epochs_changed {
            let epochs = self.shared.read().epochs.clone();
            epochs.save(&self.folder)?;
            self.epochs_changed = false;
        }
        Ok(())
    }

    /// As [`save_epochs`](Self::save_epochs), but on a full disk it removes the outdated file. A missing one
    /// is rebuilt.
    fn save_or_remove_epochs(&mut self) -> Result<(), FileError> {
        if let Err(error) = self.save_epochs() {
            io::unless_full(Err(error))?;
            io::remove(&self.folder.join(names::EPOCHS))?;
        }
        Ok(())
    }

    /// Whether more is not synced yet than `flush.messages` and `flush.ms` allow.
    #[must_use]
    pub fn is_flush_due(&self, now_ms: i64) -> bool {
        let unsynced = self.unsynced_records();
        // A clock that was set back must not postpone the flush.
        let is_late = !(0..self.config.flush_ms).contains(&now_ms.saturating_sub(self.unsynced_ms));
        unsynced >= self.config.flush_messages || self.has_timed_flush() && is_late
    }

    /// Whether a flush can become due by the passing of time alone.
    pub(crate) fn has_timed_flush(&self) -> bool {
        self.config.flush_ms < i64::MAX && self.unsynced_records() > 0
    }

    fn unsynced_records(&self) -> i64 {
        let view = self.shared.read();
        view.end_offset.0 - view.recovery_point.0
    }

    /// Makes everything survive a crash, and returns the offset up to which it does.
    ///
    /// # Errors
    /// When a sync fails. It is not tried again: the log takes no more writes.
    pub fn flush(&mut self) -> Result<Offset, FileError> {
        self.check_writable()?;
        let (segments, recovery_point, end_offset) = {
            let view = self.shared.read();
            // A segment that ended at the recovery point had its indexes written since.
            (view.segments_from(view.recovery_point.plus(-1)), view.recovery_point, view.end_offset)
        };
        if end_offset > recovery_point {
            // The epochs first: recovery finds only those again that lie behind the recovery point.
            self.save_epochs()?;
            self.save_unsynced_damage()?;
            if self.is_new {
                partition_metadata::sync(&self.folder).inspect_err(|error| self.poison_after(error))?;
                self.is_new = false;
            }
            self.sync(&segments, recovery_point).inspect_err(|error| self.poison_after(error))?;
            self.shared.write().recovery_point = end_offset;
            self.checkpointed = self.checkpointed.max(end_offset);
        }
        self.forget_truncation()?;
        self.save_damage()?;
        Ok(end_offset)
    }

    fn sync(&self, segments: &[Arc<Segment>], recovery_point: Offset) -> Result<(), FileError> {
        let Some((active, older)) = segments.split_last() else { return Ok(()) };
        older.iter().try_for_each(|segment| segment.sync())?;
        segments.iter().skip(1).try_for_each(|segment| self.sync_snapshot(segment.base_offset))?;
        // Recovery writes the indexes of the segment again that the recovery point is in.
        active.log.get()?.sync()?;
        if active.base_offset >= recovery_point { io::sync_folder(&self.folder) } else { Ok(()) }
    }

    /// Rolling leaves that to the next flush, so that no append waits for it.
    fn sync_snapshot(&self, offset: Offset) -> Result<(), FileError> {
        match DiskFile::open(Kind::Snapshot.path(&self.folder, offset)).and_then(|file| file.sync()) {
            Err(error) if io::is_not_found(&error) => Ok(()),
            result => result,
        }
    }

    /// Flushes and writes what lets the next [`open`](Self::open) be quick. Only if this succeeds was the
    /// stop clean.
    ///
    /// # Errors
    /// When something cannot be written; the log is whole anyway, and is recovered when it is opened.
    pub fn close(mut self) -> Result<Offset, FileError> {
        let end_offset = self.flush()?;
        self.save_local_start()?;
        if self.is_new {
            return Ok(end_offset);
        }
        self.save_epochs()?;
        // With a snapshot of its end, the log is as the last clean stop left it.
        let is_indexed =
            self.tail.latest.is_none_or(|latest| latest.timestamp_ms <= self.tail.indexed_timestamp_ms);
        if self.snapshot != Some(end_offset) || !is_indexed {
            self.finish_indexes()?;
            let active = self.shared.read().active.clone();
            active.sync_indexes()?;
            self.save_producers(end_offset)?;
            self.sync_snapshot(end_offset)?;
            io::sync_folder(&self.folder)?;
        }
        Ok(end_offset)
    }
}

#[cfg(test)]
mod tests;
