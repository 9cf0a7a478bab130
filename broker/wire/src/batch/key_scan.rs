//! Scans and filters a batch's records by key, with memory use independent of the decompressed size.

use bytes::Bytes;

use super::key_stream::{KeyStream, Retained};
use super::{Batch, BatchBuilder, CompressionError, Record, RecordError, Records};
use crate::ids::Offset;

/// The maximum decompressed size of a batch whose records are kept in memory between passes over its keys. A larger
/// batch is decompressed again for each pass.
const HELD_BYTES_MAX: usize = 2 << 20;

/// The fields of a record that compaction uses to decide whether to keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyedRecord<'a> {
    /// The record's offset.
    pub offset: Offset,
    /// The key, unless it is null.
    pub key: Option<&'a [u8]>,
    /// The size of the value; `None` for a tombstone.
    pub value_bytes: Option<usize>,
}

impl<'a> KeyedRecord<'a> {
    fn of(record: &'a Record) -> Self {
        Self {
            offset: record.offset,
            key: record.key.as_deref(),
            value_bytes: record.value.as_ref().map(Bytes::len),
        }
    }
}

/// A batch that is prepared for several passes over its keys.
#[derive(Debug)]
pub struct KeyScan<'a> {
    batch: &'a Batch,
    /// The decompressed records, or `None` if they are too large to keep and are decompressed again for each pass.
    held: Option<Records>,
}

impl Batch {
    /// Prepares to scan the batch's keys. Besides the codec's state, the scan buffers up to 2 MiB of decompressed
    /// records, or one key at a time for a larger batch.
    ///
    /// # Errors
    /// When the records cannot be decompressed within `inflated_bytes_max`. A malformed record is reported either
    /// here or by the pass that reaches it.
    pub fn scan_keys(&self, inflated_bytes_max: usize) -> Result<KeyScan<'_>, RecordError> {
        let held = match self.read_records(inflated_bytes_max.min(HELD_BYTES_MAX)) {
            Err(RecordError::Compression(CompressionError::TooLarge { .. })) => {
                match self.walk_records(inflated_bytes_max, drop) {
                    Ok(_) => None,
                    Err(error @ RecordError::Compression(CompressionError::TooLarge { .. })) => {
                        return Err(error);
                    }
                    // Fall back to decompressing in memory: release 0.1.0 stored batches that the streaming
                    // decoder rejects, such as LZ4 with linked blocks.
                    Err(_) => Some(self.read_records(inflated_bytes_max)?),
                }
            }
            records => Some(records?),
        };
        Ok(KeyScan { batch: self, held })
    }
}

impl KeyScan<'_> {
    /// Calls `visit` for each record. `visit` must not decompress another batch, or it could deadlock: this method
    /// may hold the global lock that serializes the decoding of zstd frames with large windows.
    ///
    /// # Errors
    /// When a record cannot be decoded. Those before it have been visited.
    pub fn for_each(&self, mut visit: impl FnMut(KeyedRecord<'_>)) -> Result<(), RecordError> {
        if let Some(mut records) = self.held.clone() {
            return records.try_for_each(|record| record.map(|record| visit(KeyedRecord::of(&record))));
        }

        let mut stream = KeyStream::new(self.batch)?;
        while let Some((record, _)) = stream.next_record().map_err(CompressionError::Damaged)? {
            visit(record);
        }
        Ok(())
    }

    /// Rebuilds the batch with only the records that `keeps` accepts, and with a new delete horizon if one is
    /// given.
    ///
    /// # Errors
    /// When a record cannot be decoded, or the codec fails.
    pub fn retain(
        &self,
        delete_horizon_ms: Option<i64>,
        keeps: impl Fn(KeyedRecord<'_>) -> bool,
    ) -> Result<Bytes, RecordError> {
        let mut builder = BatchBuilder::like(&self.batch.header);
        if let Some(horizon_ms) = delete_horizon_ms {
            builder = builder.delete_horizon_ms(horizon_ms);
        }

        if let Some(records) = self.held.clone() {
            for record in records {
                let record = record?;
                if keeps(KeyedRecord::of(&record)) {
                    builder.append_record(&record);
                }
            }
            return Ok(builder.build());
        }

        let codec = self.batch.header.attributes.compression().ok_or(CompressionError::Unknown)?;
        let retained = Retained::new(KeyStream::new(self.batch)?, &mut builder, &keeps);
        let mut compressed = Vec::new();
        codec.compress_into(retained, None, &mut compressed).map_err(CompressionError::Damaged)?;
        Ok(builder.build_from(&compressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchHeader, Compression, Header};

    /// Records with gaps, unordered times, headers, and fields that are null, empty or larger than a buffer.
    fn varied(mut builder: BatchBuilder) -> Batch {
        let field = |number: i64| {
            [None, Some(0), Some(70), Some(9000)][number as usize % 4]
                .map(|size| Bytes::from(vec![number as u8; size]))
        };
        for number in 0..16 {
            builder.append_record(&Record {
                offset: Offset(100 + 7 * number),
                timestamp_ms: 5000 * (number % 5),
                key: field(number),
                value: field(number / 4),
                headers: (0..number % 3)
                    .map(|index| Header { key: "name".into(), value: field(index) })
                    .collect(),
            });
        }
        Batch::split_from(&mut builder.build()).unwrap()
    }

    fn assert_streaming_changes_nothing(batch: &Batch) {
        let held = batch.scan_keys(usize::MAX).unwrap();
        let streamed = KeyScan { batch, held: None };

        let mut expected = held.held.clone().unwrap().map(Result::unwrap);
        streamed.for_each(|record| assert_eq!(record, KeyedRecord::of(&expected.next().unwrap()))).unwrap();
        assert_eq!(expected.next(), None);

        for (horizon_ms, divisor) in [(None, 1), (None, 3), (Some(i64::MAX), 2), (None, 1000)] {
            let retain = |scan: &KeyScan<'_>| {
                let mut bytes = scan.retain(horizon_ms, |record| record.offset.0 % divisor == 0).unwrap();
                let batch = Batch::split_from(&mut bytes).unwrap();
                batch.verify_crc().unwrap();
                batch.walk_records(usize::MAX, drop).unwrap();
                (BatchHeader { crc: 0, length_bytes: 0, ..batch.header }, batch.records(usize::MAX).unwrap())
            };
            assert!(retain(&streamed) == retain(&held), "{:?}, multiples of {divisor}", batch.header);
        }
    }

    #[test]
    fn streamed_records_give_the_same_results_as_held_ones() {
        for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
            let builder = BatchBuilder::new(Offset(100)).compression(codec);
            assert_streaming_changes_nothing(&varied(builder.clone().log_append_time()));
            assert_streaming_changes_nothing(&varied(builder.clone().delete_horizon_ms(99)));
            assert_streaming_changes_nothing(&varied(builder));
        }
    }

    #[test]
    fn a_large_batch_is_checked_but_not_held() {
        let mut builder = BatchBuilder::new(Offset(0)).compression(Compression::Zstd);
        builder.append(0, Some(b"key"), Some(&vec![0; 2 * HELD_BYTES_MAX]));
        let mut batch = Batch::split_from(&mut builder.build()).unwrap();
        assert!(batch.scan_keys(usize::MAX).unwrap().held.is_none());
        assert!(batch.scan_keys(2 * HELD_BYTES_MAX).is_err());

        batch.bytes.truncate(batch.bytes.len() - 1);
        assert!(batch.scan_keys(usize::MAX).is_err());
    }
}
