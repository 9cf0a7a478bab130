//! Writes batches: for coordinators, the controller, compaction and conversion.

use bytes::{Bytes, BytesMut};

use super::record::{self, Record};
use super::{
    BatchHeader, Compression, ControlType, HEADER_BYTES, Headers, Marker, NO_SEQUENCE, NO_TIMESTAMP,
    TimestampType,
};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

/// Gathers records into one batch.
///
/// ```
/// use wire::{batch::BatchBuilder, ids::{LeaderEpoch, Offset}};
/// let mut builder = BatchBuilder::new(Offset(0)).leader_epoch(LeaderEpoch(1));
/// builder.append(1_700_000_000_000, Some(b"key"), Some(b"value"));
/// let bytes = builder.build();
/// assert_eq!(wire::batch::BatchHeader::parse(&bytes)?.record_count, 1);
/// # Ok::<(), wire::batch::BatchError>(())
/// ```
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    header: BatchHeader,
    records: BytesMut,
}

impl BatchBuilder {
    /// A batch whose first record has `base_offset`.
    #[must_use]
    pub fn new(base_offset: Offset) -> Self {
        Self::like(&BatchHeader { base_offset, ..BatchHeader::EMPTY })
    }

    /// Starts an empty batch with a copy of `header`. Only the record count is reset, so the batch keeps the
    /// original's last offset.
    #[must_use]
    pub fn like(header: &BatchHeader) -> Self {
        let header = BatchHeader { record_count: 0, ..*header };
        Self { header, records: BytesMut::new() }
    }

    /// A control batch with a transaction's commit or abort marker.
    #[must_use]
    pub fn marker(id: ProducerId, epoch: ProducerEpoch, marker: Marker, timestamp_ms: i64) -> Bytes {
        let mut builder = Self::new(Offset(0)).producer(id, epoch, NO_SEQUENCE).transactional();
        builder.append_control(timestamp_ms, marker.control_type(), marker.value());
        builder.build()
    }

    /// Sets the batch's partition leader epoch.
    #[must_use]
    pub const fn leader_epoch(mut self, epoch: LeaderEpoch) -> Self {
        self.header.leader_epoch = epoch;
        self
    }

    /// Compresses the records.
    #[must_use]
    pub const fn compression(mut self, compression: Compression) -> Self {
        self.header.attributes = self.header.attributes.with_compression(compression);
        self
    }

    /// Marks the timestamps as `LogAppendTime`. Consumers then see the largest one on every record.
    pub(super) fn log_append_time(mut self) -> Self {
        self.header.attributes = self.header.attributes.with_timestamp_type(TimestampType::LogAppendTime);
        self
    }

    /// Sets the producer id, producer epoch and base sequence.
    #[must_use]
    pub const fn producer(mut self, id: ProducerId, epoch: ProducerEpoch, base_sequence: i32) -> Self {
        self.header.producer_id = id;
        self.header.producer_epoch = epoch;
        self.header.base_sequence = base_sequence;
        self
    }

    /// Marks the batch as transactional.
    #[must_use]
    pub const fn transactional(mut self) -> Self {
        self.header.attributes = self.header.attributes.with_transactional(true);
        self
    }

    /// Sets the time after which tombstones and markers may be dropped.
    #[must_use]
    pub const fn delete_horizon_ms(mut self, horizon_ms: i64) -> Self {
        self.header.attributes = self.header.attributes.with_delete_horizon(true);
        self.header.base_timestamp_ms = horizon_ms;
        self
    }

    /// Adds a record at the next offset.
    pub fn append(&mut self, timestamp_ms: i64, key: Option<&[u8]>, value: Option<&[u8]>) {
        let key = key.map(Bytes::copy_from_slice);
        let value = value.map(Bytes::copy_from_slice);
        self.append_next(timestamp_ms, key, value);
    }

    fn append_next(&mut self, timestamp_ms: i64, key: Option<Bytes>, value: Option<Bytes>) {
        let offset = self.header.next_offset();
        self.append_record(&Record { offset, timestamp_ms, key, value, headers: Headers::default() });
    }

    /// Adds a control record; the batch becomes a control batch, which holds no other records.
    pub fn append_control(&mut self, timestamp_ms: i64, control: ControlType, value: Bytes) {
        self.header.attributes = self.header.attributes.with_control(true);
        self.append_next(timestamp_ms, Some(control.key()), Some(value));
    }

    /// Adds a record at its own offset, which must be above the last one's.
    pub fn append_record(&mut self, record: &Record) {
        let (offset_delta, timestamp_delta_ms) = self.count_record(record.offset, record.timestamp_ms);
        record::put(&mut self.records, record, offset_delta, timestamp_delta_ms);
    }

    /// Updates the header for one more record, and returns that record's offset delta and timestamp delta.
    pub(super) fn count_record(&mut self, offset: Offset, timestamp_ms: i64) -> (i64, i64) {
        let header = &mut self.header;
        if header.record_count == 0 {
            header.max_timestamp_ms = NO_TIMESTAMP;
            if !header.attributes.has_delete_horizon() {
                header.base_timestamp_ms = timestamp_ms;
            }
        }
        let delta = offset.0 - header.base_offset.0;
        header.record_count += 1;
        header.last_offset_delta = header.last_offset_delta.max(delta as i32);
        header.max_timestamp_ms = header.max_timestamp_ms.max(timestamp_ms);
        // Clients may send any timestamp, so the delta can overflow. Readers undo that with a wrapping add.
        (delta, timestamp_ms.wrapping_sub(header.base_timestamp_ms))
    }

    /// Builds the batch from records that the caller has already encoded and compressed. The caller must have called
    /// `count_record` for each of them.
    pub(super) fn build_from(self, compressed: &[u8]) -> Bytes {
        debug_assert!(self.records.is_empty(), "appended records would be lost");
        if self.header.record_count == 0 { self.build() } else { self.header.seal(compressed).bytes }
    }

    /// The number of records so far.
    #[must_use]
    pub const fn record_count(&self) -> i32 {
        self.header.record_count
    }

    /// The batch's size so far, before compression.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        HEADER_BYTES + self.records.len()
    }

    /// The finished batch.
    #[must_use]
    pub fn build(mut self) -> Bytes {
        let codec = self.header.attributes.compression().unwrap_or_default();
        // If the codec cannot allocate memory, write the records uncompressed rather than lose them. An empty
        // batch is never compressed.
        let compressed = codec.compress(&self.records).ok().filter(|_| self.header.record_count > 0);
        if compressed.is_none() {
            self.header.attributes = self.header.attributes.with_compression(Compression::None);
        }
        let content = compressed.as_deref().unwrap_or(&self.records);
        self.header.seal(content).bytes
    }
}
