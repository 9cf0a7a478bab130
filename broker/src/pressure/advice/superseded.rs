//! Estimates the size of the records that compaction would remove, in bounded memory.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;

use wire::batch::{Batch, KeyedRecord};

use super::usage::{CompactionGain, SegmentUsage};

/// The maximum number of keys to track. If a log has more, a random sample of its keys is tracked.
const KEYS_MAX: usize = 1 << 18;
/// The limit on a batch's decompressed size. Larger batches are not compacted.
const INFLATED_BYTES_MAX: usize = 128 << 20;

/// Estimates the bytes that compaction would remove. A log's batches must be added in offset order.
#[derive(Debug)]
pub(crate) struct Superseded {
    hasher: RandomState,
    /// The segment and the stored size of the latest record of each tracked key, by the key's hash.
    latest: HashMap<u64, (usize, f64)>,
    /// Only keys whose hash ends in this many zero bits are tracked.
    sampling_bits: u32,
    /// The end offset of each segment.
    ends: Vec<i64>,
    /// The size of each segment's batches, without those that compaction is assumed to keep: control batches and
    /// batches that cannot be decoded. The last entry is for batches that were appended later.
    seen_bytes: Vec<f64>,
}

impl Superseded {
    pub(crate) fn new(ends: Vec<i64>) -> Self {
        let seen_bytes = vec![0.0; ends.len() + 1];
        Self { hasher: RandomState::new(), latest: HashMap::new(), sampling_bits: 0, ends, seen_bytes }
    }

    pub(crate) fn add(&mut self, batch: &Batch) {
        if batch.header.attributes.is_control() {
            return;
        }
        let Ok(records) = batch.scan_keys(INFLATED_BYTES_MAX) else { return };
        let segment = self.ends.partition_point(|end| *end <= batch.header.base_offset.0);
        if let Some(seen_bytes) = self.seen_bytes.get_mut(segment) {
            *seen_bytes += batch.bytes.len() as f64;
        }
        // Divide the batch's stored size among its records in proportion to their key and value sizes.
        let weight =
            |record: KeyedRecord<'_>| 1 + record.key.map_or(0, <[u8]>::len) + record.value_bytes.unwrap_or(0);
        // Ignore a malformed record: those before it suffice for an estimate.
        let mut total_weight = 0;
        let _ = records.for_each(|record| total_weight += weight(record));
        let _ = records.for_each(|record| {
            let bytes = batch.bytes.len() as f64 * weight(record) as f64 / total_weight as f64;
            record.key.iter().for_each(|key| self.track(self.hasher.hash_one(key), segment, bytes));
        });
    }

    fn track(&mut self, hash: u64, segment: usize, bytes: f64) {
        if hash.trailing_zeros() >= self.sampling_bits {
            self.latest.insert(hash, (segment, bytes));
        }
        if self.latest.len() > KEYS_MAX {
            self.sampling_bits += 1;
            self.latest.retain(|hash, _| hash.trailing_zeros() >= self.sampling_bits);
        }
    }

    /// Returns the estimated size of the added records that are superseded by a later record with the same key.
    /// Notes each segment's part in `segments`, unless it has `unread` offsets.
    pub(crate) fn finish(&self, segments: &mut [SegmentUsage], unread: Range<i64>) -> CompactionGain {
        let by_segment = self.by_segment();
        let mut base_offset = 0;
        for (segment, bytes) in segments.iter_mut().zip(&by_segment) {
            let has_unread = base_offset.max(unread.start) < segment.next_offset.min(unread.end);
            segment.superseded_bytes = if has_unread { None } else { Some(bytes.round() as u64) };
            base_offset = segment.next_offset;
        }
        CompactionGain {
            bytes: by_segment.iter().sum::<f64>().round() as u64,
            is_lower_bound: !unread.is_empty(),
        }
    }

    /// The superseded bytes of each segment. Sampling can make an entry negative.
    fn by_segment(&self) -> Vec<f64> {
        let scale = f64::from(self.sampling_bits).exp2();
        let mut superseded = self.seen_bytes.clone();
        for (segment, latest_bytes) in self.latest.values() {
            if let Some(bytes) = superseded.get_mut(*segment) {
                *bytes -= latest_bytes * scale;
            }
        }
        superseded
    }
}

#[cfg(test)]
mod tests {
    use wire::batch::BatchBuilder;
    use wire::ids::Offset;

    use super::*;

    #[test]
    fn only_records_with_a_later_one_of_their_key_count() {
        let mut superseded = Superseded::new(vec![1, 2, 5]);
        let mut batch_bytes = 0;
        for (offset, key) in (0..).zip([b"a", b"b", b"a", b"a", b"c"]) {
            let mut builder = BatchBuilder::new(Offset(offset));
            builder.append(0, Some(key), Some(&[0; 100]));
            let batch = Batch::split_from(&mut builder.build()).unwrap();
            batch_bytes = batch.bytes.len() as u64;
            superseded.add(&batch);
        }
        assert_eq!(superseded.finish(&mut [], 5..5).bytes, 2 * batch_bytes);
        assert_eq!(superseded.by_segment(), [batch_bytes, 0, batch_bytes, 0].map(|bytes| bytes as f64));
    }

    #[test]
    fn the_gain_of_a_segment_with_unread_records_is_unknown() {
        let ends = [10, 20, 30, 40];
        let mut segments = ends.map(|next_offset| SegmentUsage { next_offset, ..SegmentUsage::default() });
        assert!(Superseded::new(ends.to_vec()).finish(&mut segments, 15..30).is_lower_bound);
        assert_eq!(segments.map(|segment| segment.superseded_bytes), [Some(0), None, None, Some(0)]);
    }

    #[test]
    fn a_sample_stands_for_more_keys_than_are_tracked() {
        let keys = 3 * KEYS_MAX as u64 / 2;
        let mut superseded =
            Superseded { seen_bytes: vec![2.0 * keys as f64], ..Superseded::new(Vec::new()) };
        (0..2 * keys).for_each(|record| superseded.track(superseded.hasher.hash_one(record % keys), 0, 1.0));
        assert!(superseded.latest.len() <= KEYS_MAX);
        let bytes = superseded.finish(&mut [], 0..0).bytes;
        assert!(bytes.abs_diff(keys) < keys / 50, "{bytes} of {keys}");
    }
}
