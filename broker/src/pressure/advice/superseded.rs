//! Estimates the size of the records that compaction would remove, in bounded memory.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use wire::batch::{Batch, KeyedRecord};

/// The maximum number of keys to track. If a log has more, a random sample of its keys is tracked.
const KEYS_MAX: usize = 1 << 18;
/// The limit on a batch's decompressed size. Larger batches are not compacted.
const INFLATED_BYTES_MAX: usize = 128 << 20;

/// Estimates the bytes that compaction would remove. A log's batches must be added in offset order.
#[derive(Debug, Default)]
pub(crate) struct Superseded {
    hasher: RandomState,
    /// The stored size of the latest record of each tracked key, by the key's hash.
    latest: HashMap<u64, f64>,
    /// Only keys whose hash ends in this many zero bits are tracked.
    sampling_bits: u32,
    seen_bytes: u64,
    /// The size of the batches that compaction is assumed to keep: control batches and batches that cannot be
    /// decoded.
    retained_bytes: f64,
}

impl Superseded {
    pub(crate) fn add(&mut self, batch: &Batch) {
        self.seen_bytes += batch.bytes.len() as u64;
        let records = batch.scan_keys(INFLATED_BYTES_MAX).ok();
        let Some(records) = records.filter(|_| !batch.header.attributes.is_control()) else {
            self.retained_bytes += batch.bytes.len() as f64;
            return;
        };
        // Divide the batch's stored size among its records in proportion to their key and value sizes.
        let weight =
            |record: KeyedRecord<'_>| 1 + record.key.map_or(0, <[u8]>::len) + record.value_bytes.unwrap_or(0);
        // Ignore a malformed record: those before it suffice for an estimate.
        let mut total_weight = 0;
        let _ = records.for_each(|record| total_weight += weight(record));
        let _ = records.for_each(|record| {
            let bytes = batch.bytes.len() as f64 * weight(record) as f64 / total_weight as f64;
            record.key.iter().for_each(|key| self.track(self.hasher.hash_one(key), bytes));
        });
    }

    fn track(&mut self, hash: u64, bytes: f64) {
        if hash.trailing_zeros() >= self.sampling_bits {
            self.latest.insert(hash, bytes);
        }
        if self.latest.len() > KEYS_MAX {
            self.sampling_bits += 1;
            self.latest.retain(|hash, _| hash.trailing_zeros() >= self.sampling_bits);
        }
    }

    /// Returns the estimated size of the added records that are superseded by a later record with the same key.
    pub(crate) fn bytes(&self) -> u64 {
        let latest_bytes = self.latest.values().sum::<f64>() * f64::from(self.sampling_bits).exp2();
        self.seen_bytes.saturating_sub((latest_bytes + self.retained_bytes).round() as u64)
    }
}

#[cfg(test)]
mod tests {
    use wire::batch::BatchBuilder;
    use wire::ids::Offset;

    use super::*;

    #[test]
    fn only_records_with_a_later_one_of_their_key_count() {
        let mut superseded = Superseded::default();
        let mut batch_bytes = 0;
        for key in [b"a", b"b", b"a", b"a", b"c"] {
            let mut builder = BatchBuilder::new(Offset(0));
            builder.append(0, Some(key), Some(&[0; 100]));
            let batch = Batch::split_from(&mut builder.build()).unwrap();
            batch_bytes = batch.bytes.len() as u64;
            superseded.add(&batch);
        }
        assert_eq!(superseded.bytes(), 2 * batch_bytes);
    }

    #[test]
    fn a_sample_stands_for_more_keys_than_are_tracked() {
        let keys = 3 * KEYS_MAX as u64 / 2;
        let mut superseded = Superseded { seen_bytes: 2 * keys, ..Superseded::default() };
        (0..2 * keys).for_each(|record| superseded.track(superseded.hasher.hash_one(record % keys), 1.0));
        assert!(superseded.latest.len() <= KEYS_MAX);
        assert!(superseded.bytes().abs_diff(keys) < keys / 50, "{} of {keys}", superseded.bytes());
    }
}
