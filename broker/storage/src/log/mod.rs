//! One partition's log: a directory of segments in Apache Kafka's format.
//!
//! [`Log`] is the log's only writer. [`LogReader`]s read concurrently and see only whole batches. Neither type
//! manages threads or the log directory's state; they return every I/O error as a [`FileError`]. After a failed
//! append, the files are truncated to the last whole batch. If that also fails, the log rejects writes until it is
//! reopened.

mod compaction;
mod config;
mod copy;
pub mod defaults;
mod epoch_gaps;
mod epochs;
mod identity;
pub(crate) mod io;
mod names;
pub mod offline;
mod offload;
mod open;
pub(crate) mod partition_metadata;
mod read;
mod repair;
mod retention;
mod segment;
mod state;
mod write;

pub use compaction::{Compacted, Compaction, CompactionError};
pub(crate) use compaction::{
    Reclamation, ReclamationPolicy, Split, SplitBudget, Step, StepRoom, Steps, TombstoneHold, Trial,
};
pub use config::{ConfigError, LogConfig};
pub use epoch_gaps::EpochGap;
pub(crate) use identity::Identity;
pub(crate) use names::ROLLED;
pub(crate) use names::{NAME_BYTES_MAX, PARTITION_METADATA, is_log_file, with_unique_suffix};
pub(crate) use offload::has_remote_records;
pub(crate) use open::missing_files::Missing;
pub use open::restore::Restored;
pub(crate) use open::restore::put_aside;
pub use open::{LastStop, OpenError};
pub use read::history::{History, LocalSegment};
pub use read::slice::{SendError, Slice};
pub use read::tail_cache::limit_tail_caches;
pub use read::time_search::TimedOffset;
pub use read::view::Offsets;
pub use read::{LogReader, ReadError};
pub use repair::Truncated;
pub(crate) use repair::{Patch, Remaining, Superseded, Traces};
pub use retention::{PendingDeletions, Reclaimed};
pub(crate) use segment::budgets::Budgets;
pub use segment::transaction_index::AbortedTransaction;
pub use state::damage::Damage;
pub use state::origin::Origin;
pub(crate) use state::producers::Producers;
pub use state::producers::{Producer, ProducerError};
pub use write::append::{AppendError, Appended};
pub(crate) use write::filler::{is_dropped, without_dropped};
pub(crate) use write::flush::Closed;
pub use write::incoming::{Incoming, RejectedRecords};
pub use write::validate::RejectedRecord;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use wire::ids::{LeaderEpoch, Offset, ProducerId, TopicId};

use crate::FileError;
use read::view::Shared;
use segment::tail::Tail;
use state::damage::DamageList;

/// The files that every segment has: its records and two indexes.
pub const FILES_PER_SEGMENT: u64 = 3;

/// The writer of one partition's log.
#[derive(Debug)]
pub struct Log {
    dir: Arc<Path>,
    topic_id: Option<TopicId>,
    config: LogConfig,
    /// The state shared with readers.
    shared: Arc<Shared>,
    tail: Tail,
    producers: Producers,
    /// The highest recovery point that may have been written to the checkpoint file. After a truncation it can be
    /// above the current recovery point, which matters because crash recovery would not verify new records written
    /// below it.
    checkpointed: Offset,
    /// The time of the first append that is not synced yet.
    unsynced_ms: i64,
    /// The offset of the producers' latest snapshot.
    snapshot: Option<Offset>,
    /// Whether the leader epochs have changed since `leader-epoch-checkpoint` was last written.
    epochs_changed: bool,
    /// Files of deleted segments, and when they were deleted.
    deleted: Vec<(PathBuf, i64)>,
    /// Whether this process created the log and has flushed no record of it.
    is_new: bool,
    /// Whether the partition directory and its topic id are known to be durable.
    is_id_synced: bool,
    /// The damaged ranges as last saved in the `plimsoll.damage` file.
    saved_damage: DamageList,
    /// Whether a `plimsoll.truncated` file may exist. It records a truncation that is not yet checkpointed.
    is_truncation_noted: bool,
    /// Whether a `plimsoll.local-start.N` file may exist. Its name records a tiered log's local start offset.
    may_have_local_start: bool,
    /// Whether the producer state may be missing the effects of records that are only in remote storage.
    has_forgotten_producers: bool,
    /// The base offset of the last segment that this broker rolled, as recorded in the file name
    /// `plimsoll.rolled.N`.
    rolled: Option<Offset>,
    /// The offsets between the recovery point and the log end offset at the time the log was opened.
    recovered: Range<Offset>,
    /// The end of the records that the last compaction has read, or a trial that found too little to gain.
    examined: Examined,
    /// Whether the directory was saturated since the closed segments' indexes were last known to be on disk.
    has_deferred_indexes: bool,
    /// The errno of a failed write that could not be rolled back. While it is set, the log rejects writes.
    poisoned: Option<i32>,
}

/// How far compaction has read a log.
#[derive(Clone, Copy, Debug, Default)]
struct Examined {
    /// The start of the first transaction that was open then, or else `end`.
    decided_end: Offset,
    end: Offset,
}

impl Log {
    /// The directory that holds the log.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.dir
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
        let mut view = self.shared.write();
        view.may_be_compacted = config.compact;
        view.producer_expiration_ms = config.producer_id_expiration_ms;
        drop(view);
        self.config = config;
    }

    /// A reader that can run concurrently with this writer.
    #[must_use]
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.shared.clone())
    }

    /// The offset below which all records are synced to disk. It is saved in `recovery-point-offset-checkpoint`.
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

    /// Starts leader epoch `epoch` at the log end offset.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        let mut view = self.shared.write();
        let end_offset = view.end_offset;
        self.epochs_changed |= view.epochs.begin(epoch, end_offset);
    }

    /// Whether the log accepts writes. If not, a failed operation has left its files inconsistent, and it must be
    /// [reopened](Self::reopen) first.
    #[must_use]
    pub const fn is_writable(&self) -> bool {
        self.poisoned.is_none()
    }

    /// Returns an error if an earlier failure may have left a partial batch at the end of the log.
    fn check_writable(&self) -> Result<(), FileError> {
        match self.poisoned {
            None => Ok(()),
            Some(errno) => {
                let source = std::io::Error::from_raw_os_error(errno);
                Err(FileError::of("write, after an error that could not be undone, to", &self.dir)(source))
            }
        }
    }

    /// Rejects further writes, because the state on disk is unknown.
    fn poison_after(&mut self, error: &FileError) {
        tracing::error!(%error, folder = %self.dir.display(), "the log refuses writes until it is recovered");
        self.poisoned = Some(error.source.raw_os_error().unwrap_or(rustix::io::Errno::IO.raw_os_error()));
    }

    /// Rejects writes until the log is [reopened](Self::reopen), after an operation failed partway.
    pub fn poison(&mut self) {
        tracing::error!(folder = %self.dir.display(), "internal error: the log will be recovered before its next use");
        self.poisoned = Some(rustix::io::Errno::IO.raw_os_error());
    }

    /// Replaces a missing or damaged topic id.
    pub(crate) fn set_topic_id(&mut self, topic_id: TopicId) -> Result<(), FileError> {
        self.topic_id = Some(topic_id);
        partition_metadata::save(&self.dir, topic_id)
    }
}

#[cfg(test)]
mod tests;
