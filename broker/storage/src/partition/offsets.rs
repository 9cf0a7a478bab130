//! A log's offsets, read without I/O.

use std::sync::atomic::Ordering;
use std::time::Duration;

use wire::ids::{LeaderEpoch, Offset};

use super::PartitionLog;

impl PartitionLog {
    /// The log start offset. With tiered storage it can be before the [local one](Self::local_start_offset).
    #[must_use]
    pub fn start_offset(&self) -> Offset {
        self.at().reader.log_start_offset()
    }

    /// The offset that the next record gets.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.at().reader.end_offset()
    }

    /// The offset up to which every in-sync replica has the log.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.at().reader.high_watermark()
    }

    /// Moves the high watermark, within the log's start and end.
    pub fn set_high_watermark(&self, offset: Offset) {
        self.at().reader.set_high_watermark(offset);
    }

    /// Has the high watermark checkpointed in the directory's next maintenance round, ahead of the interval.
    pub fn request_checkpoint(&self) {
        self.at().directory.outdate_checkpoints();
    }

    /// The first offset of a transaction that is undecided, or the high watermark.
    #[must_use]
    pub fn last_stable_offset(&self) -> Offset {
        self.at().reader.last_stable_offset()
    }

    /// The first offset of the oldest transaction that has no marker.
    #[must_use]
    pub fn first_open_transaction(&self) -> Option<Offset> {
        self.at().reader.first_open_transaction()
    }

    /// How long the same open transaction has held back the last stable offset, as observed by this process.
    #[must_use]
    pub fn open_transaction_age(&self) -> Option<Duration> {
        self.at().observe_open_transaction()
    }

    /// The number of producer ids in the log's producer state.
    #[must_use]
    pub fn producer_count(&self) -> usize {
        self.at().producer_count.load(Ordering::Relaxed)
    }

    /// The number of its local segments.
    #[must_use]
    pub fn segment_count(&self) -> usize {
        self.at().reader.segment_count()
    }

    /// The size of its records on disk.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.at().reader.size_bytes()
    }

    /// The epoch of the last record.
    #[must_use]
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.at().reader.latest_epoch()
    }

    /// The epoch of the record at `offset`.
    #[must_use]
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.at().reader.epoch_at(offset)
    }

    /// The largest epoch up to `epoch` that has records, and the offset after its last one.
    #[must_use]
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.at().reader.end_offset_for_epoch(epoch)
    }
}
