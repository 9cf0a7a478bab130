//! A log's offsets, leader epochs and segments, as tiered storage needs them to select uploads and validate remote
//! records.

use std::ops::Range;

use bytes::Bytes;
use wire::ids::{LeaderEpoch, Offset};

use super::{LogReader, ReadError, aborted};
use crate::log::io::DiskFile;

/// The offsets of a log and the leader epochs that wrote them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The log start offset.
    pub start: Offset,
    /// The first offset on the local disk.
    pub local_start: Offset,
    /// The log end offset.
    pub end: Offset,
    /// Each epoch with its first offset, in rising order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

impl History {
    /// The epoch of the record at `offset`; [`LeaderEpoch::NONE`] if it is unknown.
    #[must_use]
    pub fn epoch_at(&self, offset: Offset) -> LeaderEpoch {
        let after = self.epochs.partition_point(|(_, start)| *start <= offset);
        let entry = after.checked_sub(1).and_then(|index| self.epochs.get(index));
        entry.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    /// Whether the log contains the record just before `end`, and that record has the leader epoch `epoch`. Two logs
    /// that both pass this check have identical records up to `end`.
    #[must_use]
    pub fn ends_with(&self, end: Offset, epoch: LeaderEpoch) -> bool {
        end <= self.end && self.epoch_at(end.plus(-1)) == epoch
    }
}

/// A segment on the local disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalSegment {
    /// The range from this segment's base offset to the next segment's base offset.
    pub offsets: Range<Offset>,
    /// The size of its records.
    pub size_bytes: u64,
}

impl LogReader {
    /// The log start offset, which is before [`start_offset`](Self::start_offset) if records are only in
    /// remote storage.
    pub(crate) fn log_start_offset(&self) -> Offset {
        self.0.read().log_start()
    }

    pub(crate) fn history(&self) -> History {
        let view = self.0.read();
        History {
            start: view.log_start(),
            local_start: view.start_offset,
            end: view.end_offset,
            epochs: view.epochs.entries().collect(),
        }
    }

    /// The segments from the local start on, the active one last.
    pub(crate) fn local_segments(&self) -> Vec<LocalSegment> {
        let view = self.0.read();
        let ends = view.segments().skip(1).map(|segment| segment.base_offset).chain([view.end_offset]);
        let mut segments: Vec<_> = view
            .segments()
            .zip(ends)
            .map(|(segment, end)| LocalSegment {
                offsets: segment.base_offset..end,
                size_bytes: segment.size_bytes(),
            })
            .collect();
        let offloaded = segments.partition_point(|segment| segment.offsets.end <= view.start_offset);
        segments.drain(..offloaded.min(view.older.len()));
        segments
    }

    /// Skips the segments that were last written, or whose records are all stamped, before `time_ms`, starting with the
    /// segment that holds `from`.
    /// Returns the end offset of the last segment skipped, or `from` if none was.
    pub(crate) fn older_until(&self, from: Offset, time_ms: i64) -> Result<Offset, ReadError> {
        let mut end = from;
        for view in self.0.views_from(from) {
            let is_old = |latest_ms| latest_ms < time_ms;
            // A timestamp that is ahead of the file's last write says nothing about the segment's age.
            let is_written_long_ago =
                || view.segment.log.with(DiskFile::modified_ms).map(|ms| is_old(ms + 999));
            if !(is_old(view.segment.latest_ms()?) || is_written_long_ago()?)
                || view.segment.has_young_untimed(is_old)?
            {
                break;
            }
            end = view.bounds.offsets.end;
        }
        Ok(end)
    }

    /// The content of a producer snapshot for `offset`.
    pub(crate) fn producer_snapshot(&self, offset: Offset) -> Result<Bytes, ReadError> {
        Ok(aborted::state_at(&self.0, offset)?.producers.encode().into())
    }
}
