//! Determines the age of batches whose header has no max timestamp. Earlier releases stored such batches without
//! filling in the field, so the time index does not cover their records.

use wire::batch::{Batch, NO_TIMESTAMP};

use super::Segment;
use super::headers::{HeaderIter, LocatedHeader};
use super::records::INFLATED_BYTES_MAX;
use crate::FileError;
use crate::log::io::DiskFile;

impl Segment {
    /// Whether the segment may hold an unexpired record in a batch whose header has no max timestamp. `is_old` tells
    /// whether a timestamp has expired. Returns false without scanning if the file's modification time has expired.
    pub(crate) fn has_young_untimed(&self, is_old: impl Fn(i64) -> bool) -> Result<bool, FileError> {
        self.log.with(|file| {
            if is_old(file.modified_ms()?) {
                return Ok(false);
            }
            for found in HeaderIter::new(file, 0, self.size_bytes()) {
                let found = found?;
                let is_untimed =
                    found.header.max_timestamp_ms == NO_TIMESTAMP && found.header.record_count > 0;
                if is_untimed && is_young(file, found, &is_old)? {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }
}

/// Whether the batch has a record whose timestamp has not expired according to `is_old`. Returns true for a batch
/// that cannot be decoded, so that the segment is kept until the file's modification time expires.
fn is_young(file: &DiskFile, found: LocatedHeader, is_old: impl Fn(i64) -> bool) -> Result<bool, FileError> {
    let batch = Batch {
        header: found.header,
        bytes: file.read_readable(found.position, found.header.size_bytes())?.into(),
    };
    let mut is_young = false;
    let walked = batch.walk_records(INFLATED_BYTES_MAX, |record| {
        is_young |= record.timestamp_ms != NO_TIMESTAMP && !is_old(record.timestamp_ms);
    });
    Ok(is_young || walked.is_err())
}

#[cfg(test)]
mod tests {
    use wire::batch::{BatchBuilder, BatchHeader, HEADER_BYTES};
    use wire::ids::{LeaderEpoch, Offset, TopicId};

    use crate::log::{Log, LogConfig};

    const HOUR_MS: i64 = 60 * 60 * 1000;

    fn batch(offset: i64, timestamp_ms: i64, max_timestamp_ms: i64) -> bytes::Bytes {
        let mut builder = BatchBuilder::new(Offset(offset)).leader_epoch(LeaderEpoch(0));
        builder.append(timestamp_ms, None, Some(b"value"));
        let bytes = builder.build();
        let mut header = BatchHeader { max_timestamp_ms, ..BatchHeader::parse(&bytes).unwrap() };
        header.crc = crc_fast::crc32_iscsi(&[&header.to_bytes()[21..], &bytes[HEADER_BYTES..]].concat());
        [&header.to_bytes(), &bytes[HEADER_BYTES..]].concat().into()
    }

    #[test]
    fn retention_goes_by_the_records_of_a_batch_without_a_largest_timestamp() {
        let dir = tempfile::tempdir().unwrap();
        let now_ms = crate::clock::now_ms();
        let config = LogConfig { retention_ms: Some(HOUR_MS), ..LogConfig::default() };
        let topic = TopicId(uuid::Uuid::max());
        let mut log = Log::create(&dir.path().join("t-0"), topic, Offset(0), config, now_ms).unwrap();
        let old_ms = now_ms - 2 * HOUR_MS;
        // Append as a follower, because a leader would fill in the missing max timestamp.
        for batch in [batch(0, old_ms, old_ms), batch(1, now_ms - HOUR_MS / 2, -1)] {
            log.append_follower(batch, LeaderEpoch(0), now_ms).unwrap();
        }
        log.reader().set_high_watermark(Offset(2));
        assert_eq!(log.reclaim(now_ms, false).unwrap().segments, 0);
        assert_eq!(log.reclaim(now_ms + HOUR_MS / 2 + 1, false).unwrap().segments, 1);
    }
}
