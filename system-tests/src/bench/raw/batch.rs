//! The batches that the raw client sends.

use std::time::UNIX_EPOCH;

use anyhow::ensure;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::protocol::batch::{self, Codec, NewRecord};

/// Describes a record batch to generate: the number and size of its records, its compression and its keys.
#[derive(Clone, Copy, Debug)]
pub(in crate::bench) struct Shape {
    pub(in crate::bench) records: usize,
    pub(in crate::bench) record_bytes: usize,
    pub(in crate::bench) codec: Codec,
    /// The numeric key of the first record, incremented for each following record. With `None`, records have no key.
    pub(in crate::bench) first_key: Option<u64>,
}

impl Shape {
    pub(in crate::bench) const fn new(records: usize, record_bytes: usize) -> Self {
        Self { records, record_bytes, codec: Codec::None, first_key: None }
    }

    /// The size of the values before compression.
    pub(in crate::bench) const fn value_bytes(&self) -> u64 {
        (self.records * self.record_bytes) as u64
    }

    pub(super) fn encode(&self) -> anyhow::Result<Vec<u8>> {
        ensure!(self.records > 0, "a batch needs a record");
        let timestamp_ms = UNIX_EPOCH.elapsed()?.as_millis().try_into()?;
        let mut rng = StdRng::seed_from_u64(self.first_key.unwrap_or_default());
        let record = |index| NewRecord {
            timestamp_ms,
            key: self.first_key.map(|first| format!("{:010}", first + index).into()),
            value: Some(value(&mut rng, self.record_bytes)),
            ..NewRecord::default()
        };
        batch::encode(&Vec::from_iter((0..self.records as u64).map(record)), self.codec)
    }
}

/// Generates a JSON-like record value that compresses to between an eighth and a half of its size.
fn value(rng: &mut StdRng, bytes: usize) -> Vec<u8> {
    let mut text = Vec::new();
    while text.len() < bytes {
        let user = rng.random_range(0..1_000_000);
        let item = rng.random_range(0..10_000);
        let cents = rng.random_range(0..100_000);
        text.extend(format!(r#"{{"event":"purchase","user":{user},"item":{item},"cents":{cents}}}"#).bytes());
    }
    text.truncate(bytes);
    text
}

/// Scans fetched data, ignoring a partial batch at the end. Returns the next offset to fetch and the total size of
/// the complete batches.
pub(super) fn whole_batches(fetched: &[u8]) -> Option<(i64, u64)> {
    let mut bytes = 0;
    let last = batch::split(fetched).inspect(|batch| bytes += batch.len() as u64).last()?;
    Some((batch::last_offset(last).saturating_add(1), bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_that_is_cut_off_does_not_count() {
        let batch = Shape::new(3, 100).encode().unwrap();
        assert_eq!(whole_batches(&[&batch, &batch[..100]].concat()), Some((3, batch.len() as u64)));
        assert_eq!(whole_batches(&batch[..100]), None);
    }

    #[test]
    fn values_compress_as_documented() {
        for codec in [Codec::Lz4, Codec::Zstd] {
            let shape = Shape { codec, ..Shape::new(64, 1000) };
            let ratio = shape.value_bytes() as f64 / shape.encode().unwrap().len() as f64;
            assert!((2.0..8.0).contains(&ratio), "{codec:?}: {ratio}");
        }
    }
}
