//! Finds records by their timestamps, for ListOffsets.

use std::ops::{ControlFlow, Range};

use wire::batch::{Batch, RecordError, RecordSummary};
use wire::ids::{LeaderEpoch, Offset};

use super::segment_view::SegmentView;
use super::{LogReader, ReadError};
use crate::FileError;
use crate::log::segment::records::INFLATED_BYTES_MAX;

/// A record found by its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedOffset {
    /// The record's time.
    pub timestamp_ms: i64,
    /// Its offset.
    pub offset: Offset,
    /// The epoch of the leader that wrote it.
    pub leader_epoch: LeaderEpoch,
}

impl TimedOffset {
    /// The first record of `batch` within `offsets` whose time is `wanted`. As in Kafka, markers count. The batch
    /// is decompressed as a stream, and only if its latest time is wanted.
    ///
    /// # Errors
    /// When the records cannot be decoded.
    pub fn first_in(
        batch: &Batch,
        offsets: Range<Offset>,
        wanted: impl Fn(i64) -> bool,
    ) -> Result<Option<Self>, RecordError> {
        if !wanted(batch.header.max_timestamp_ms) {
            return Ok(None);
        }

        let mut found = None;
        let walked =
            batch.walk_records(INFLATED_BYTES_MAX, |RecordSummary { offset_delta, timestamp_ms, .. }| {
                let offset = batch.header.base_offset.plus(offset_delta.into());
                if found.is_none() && offsets.contains(&offset) && wanted(timestamp_ms) {
                    found = Some(Self { timestamp_ms, offset, leader_epoch: batch.header.leader_epoch });
                }
            });
        // A fault in a later record does not change the result.
        if found.is_some() { Ok(found) } else { walked.map(|_| None) }
    }
}

impl LogReader {
    /// The first record from `timestamp_ms` on.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn offset_for_timestamp(&self, timestamp_ms: i64) -> Result<Option<TimedOffset>, ReadError> {
        for view in self.0.views_from(self.start_offset()) {
            let segment = &view.segment;
            let near = if segment.latest_time()?.is_some_and(|latest| latest.timestamp_ms >= timestamp_ms) {
                // All batches up to this entry's are older.
                let entry = segment.times.last_up_to(timestamp_ms.saturating_sub(1))?;
                segment.offset_of(entry.filter(|entry| entry.timestamp_ms < timestamp_ms))?
            } else if self.may_end_later(&view, timestamp_ms)? {
                view.bounds.offsets.end.plus(-1)
            } else {
                continue;
            };
            let found = self.search(&view, near.max(self.start_offset()), self.start_offset(), |time| {
                time >= timestamp_ms
            })?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Whether records from `timestamp_ms` on may be missing at the end of a segment whose batches are all
    /// older.
    fn may_end_later(&self, view: &SegmentView, timestamp_ms: i64) -> Result<bool, FileError> {
        let Some(next) = self.0.views_from(view.bounds.offsets.end).next() else { return Ok(true) };
        Ok(next.segment.latest_time()?.is_none_or(|latest| latest.timestamp_ms >= timestamp_ms))
    }

    /// The record with the latest time, the first if there are several.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn latest_record(&self) -> Result<Option<TimedOffset>, ReadError> {
        if let Some(damage) = self.damage().pop() {
            return Err(damage.into());
        }
        let mut latest = None;
        for segment in self.0.views_from(self.start_offset()) {
            if let Some(time) = segment.segment.latest_time()?
                && latest.as_ref().is_none_or(|(_, known): &(_, i64)| time.timestamp_ms > *known)
            {
                latest = Some((segment, time.timestamp_ms));
            }
        }
        let Some((segment, timestamp_ms)) = latest else { return Ok(None) };
        // As in Kafka, the record may be before the log start offset.
        self.search(&segment, segment.bounds.offsets.start, Offset(0), |time| time == timestamp_ms)
    }

    /// The first record from `start_offset` on whose time is `wanted`, in the batch at `near` or after it.
    fn search(
        &self,
        view: &SegmentView,
        near: Offset,
        start_offset: Offset,
        wanted: impl Fn(i64) -> bool,
    ) -> Result<Option<TimedOffset>, ReadError> {
        view.visit(&self.0, near, |verified| {
            let found = TimedOffset::first_in(&verified?.1, start_offset..Offset(i64::MAX), &wanted)?;
            Ok(found.map_or(ControlFlow::Continue(()), ControlFlow::Break))
        })
    }
}
