//! Finds records by their timestamps, for ListOffsets.

use std::ops::{ControlFlow, Range};

use wire::batch::{Batch, CompressionError, RecordError, RecordSummary};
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
    /// Finds the first record of `batch` within `offsets` whose timestamp satisfies `wanted`. As in Kafka,
    /// transaction markers can match too. The batch is decompressed as a stream, and only if its max timestamp
    /// satisfies `wanted`.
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

        let matching = |offset, timestamp_ms| {
            let is_match = offsets.contains(&offset) && wanted(timestamp_ms);
            is_match.then_some(Self { timestamp_ms, offset, leader_epoch: batch.header.leader_epoch })
        };
        let mut found = None;
        let walked =
            batch.walk_records(INFLATED_BYTES_MAX, |RecordSummary { offset_delta, timestamp_ms, .. }| {
                found = found
                    .or_else(|| matching(batch.header.base_offset.plus(offset_delta.into()), timestamp_ms));
            });
        // A malformed record after the match does not change the result.
        if found.is_some() || walked.is_ok() {
            return Ok(found);
        }
        if let Err(error @ RecordError::Compression(CompressionError::TooLarge { .. })) = walked {
            return Err(error);
        }

        // Fall back to decompressing the whole batch: release 0.1.0 stored batches that the streaming decoder
        // rejects, such as LZ4 with linked blocks.
        for record in batch.read_records(INFLATED_BYTES_MAX)? {
            let record = record?;
            if let Some(found) = matching(record.offset, record.timestamp_ms) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}

impl LogReader {
    /// Finds the first record whose timestamp is at least `timestamp_ms`.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn offset_for_timestamp(&self, timestamp_ms: i64) -> Result<Option<TimedOffset>, ReadError> {
        for view in self.0.views_from(self.start_offset()) {
            let segment = &view.segment;
            let near = if segment.latest_time()?.is_some_and(|latest| latest.timestamp_ms >= timestamp_ms) {
                // Start at the last time index entry before `timestamp_ms`, since all batches up to that entry are
                // too old.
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

    /// Whether records lost from the end of this segment, if any, could have had a timestamp of `timestamp_ms` or
    /// later. The next segment's largest timestamp serves as the upper bound.
    fn may_end_later(&self, view: &SegmentView, timestamp_ms: i64) -> Result<bool, FileError> {
        let Some(next) = self.0.views_from(view.bounds.offsets.end).next() else { return Ok(true) };
        Ok(next.segment.latest_time()?.is_none_or(|latest| latest.timestamp_ms >= timestamp_ms))
    }

    /// Finds the record with the largest timestamp. If several records share it, returns the first.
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
        // Search the whole segment. As in Kafka, this may return a record below the log start offset.
        self.search(&segment, segment.bounds.offsets.start, Offset(0), |time| time == timestamp_ms)
    }

    /// Scans the segment from the batch that holds `near`, and returns the first record at or after `start_offset`
    /// whose timestamp satisfies `wanted`.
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

#[cfg(test)]
mod tests {
    use wire::batch::{BatchBuilder, Compression};

    use super::*;

    #[test]
    fn a_stored_batch_that_producers_may_no_longer_send_can_be_searched_and_compacted() {
        let mut builder = BatchBuilder::new(Offset(0)).compression(Compression::Lz4);
        for timestamp_ms in [10, 20] {
            builder.append(timestamp_ms, Some(b"key"), Some(&vec![0; 3 << 20]));
        }
        let mut batch = Batch::split_from(&mut builder.build()).unwrap();
        // The LZ4 frame descriptor for linked blocks of up to 4 MiB, and its checksum.
        let mut bytes = batch.bytes.to_vec();
        bytes[wire::batch::HEADER_BYTES + 4..][..3].copy_from_slice(&[0x40, 0x70, 0xdf]);
        batch.bytes = bytes.into();
        assert!(batch.walk_records(INFLATED_BYTES_MAX, drop).is_err());

        let found = TimedOffset::first_in(&batch, Offset(0)..Offset(2), |timestamp_ms| timestamp_ms >= 15);
        assert_eq!(found.unwrap().unwrap().offset, Offset(1));

        let keys = batch.scan_keys(INFLATED_BYTES_MAX).unwrap();
        let mut compacted = keys.retain(None, |record| record.offset == Offset(1)).unwrap();
        assert_eq!(Batch::split_from(&mut compacted).unwrap().header.record_count, 1);
    }
}
