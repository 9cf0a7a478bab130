//! The 61 bytes before a batch's records.

use bytes::Buf as _;

use super::{Batch, BatchError, Compression, LENGTH_PREFIX_BYTES};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

/// The size of a batch header: the records follow.
pub const HEADER_BYTES: usize = 61;
/// The base sequence of a batch whose producer is not idempotent, and of control batches.
pub const NO_SEQUENCE: i32 = -1;
/// The timestamp of a record that has none.
pub const NO_TIMESTAMP: i64 = -1;

/// The positions of the CRC and of the first byte that it covers.
const CRC_AT: usize = 17;
const ATTRIBUTES_AT: usize = 21;
const MAGIC: i8 = 2;

/// The source of a batch's timestamps (`message.timestamp.type`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer sets the timestamps.
    #[default]
    CreateTime,
    /// The leader sets the timestamp on append. Every record has the batch's max timestamp.
    LogAppendTime,
}

/// The batch's flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes(pub i16);

impl Attributes {
    const LOG_APPEND_TIME: i16 = 1 << 3;
    const TRANSACTIONAL: i16 = 1 << 4;
    const CONTROL: i16 = 1 << 5;
    const DELETE_HORIZON: i16 = 1 << 6;

    /// The compression codec; `None` if it is unknown.
    #[must_use]
    pub const fn compression(self) -> Option<Compression> {
        Compression::from_id(self.0 & 0b111)
    }

    /// The timestamp type.
    #[must_use]
    pub const fn timestamp_type(self) -> TimestampType {
        if self.0 & Self::LOG_APPEND_TIME == 0 {
            TimestampType::CreateTime
        } else {
            TimestampType::LogAppendTime
        }
    }

    /// Whether the batch is part of a transaction.
    #[must_use]
    pub const fn is_transactional(self) -> bool {
        self.0 & Self::TRANSACTIONAL != 0
    }

    /// Whether this is a control batch, which clients do not pass to applications.
    #[must_use]
    pub const fn is_control(self) -> bool {
        self.0 & Self::CONTROL != 0
    }

    /// Whether the base timestamp field holds a delete horizon: the time after which compaction may drop the batch's
    /// tombstones and markers (KIP-534).
    #[must_use]
    pub const fn has_delete_horizon(self) -> bool {
        self.0 & Self::DELETE_HORIZON != 0
    }

    /// The same flags with another codec.
    #[must_use]
    pub const fn with_compression(self, compression: Compression) -> Self {
        Self(self.0 & !0b111 | compression.id())
    }

    /// The same flags with another timestamp type.
    #[must_use]
    pub const fn with_timestamp_type(self, kind: TimestampType) -> Self {
        self.with(Self::LOG_APPEND_TIME, matches!(kind, TimestampType::LogAppendTime))
    }

    /// Returns a copy with the transactional flag set to `on`.
    #[must_use]
    pub const fn with_transactional(self, on: bool) -> Self {
        self.with(Self::TRANSACTIONAL, on)
    }

    /// Returns a copy with the control flag set to `on`.
    #[must_use]
    pub const fn with_control(self, on: bool) -> Self {
        self.with(Self::CONTROL, on)
    }

    /// Returns a copy with the delete horizon flag set to `on`.
    #[must_use]
    pub const fn with_delete_horizon(self, on: bool) -> Self {
        self.with(Self::DELETE_HORIZON, on)
    }

    const fn with(self, flag: i16, on: bool) -> Self {
        if on { Self(self.0 | flag) } else { Self(self.0 & !flag) }
    }
}

/// A parsed batch header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// The first record's offset. It is 0 in a produce request, until the leader assigns the real offset.
    pub base_offset: Offset,
    /// The bytes after this field: from the leader epoch to the last record.
    pub length_bytes: i32,
    /// The epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// The CRC32C of everything from the attributes on.
    pub crc: u32,
    /// The flags.
    pub attributes: Attributes,
    /// The last offset minus the base offset. Compaction preserves it.
    pub last_offset_delta: i32,
    /// The base of the records' timestamp deltas, or the delete horizon.
    pub base_timestamp_ms: i64,
    /// The latest timestamp in the batch.
    pub max_timestamp_ms: i64,
    /// The idempotent producer, or [`ProducerId::NONE`].
    pub producer_id: ProducerId,
    /// The producer epoch, or -1.
    pub producer_epoch: ProducerEpoch,
    /// The first record's sequence number, or [`NO_SEQUENCE`].
    pub base_sequence: i32,
    /// The number of records in the batch, not counting any that compaction has removed.
    pub record_count: i32,
}

impl BatchHeader {
    /// The header of a batch that has no records, timestamps or producer. Its length and checksum are not set.
    pub const EMPTY: Self = Self {
        base_offset: Offset(0),
        length_bytes: 0,
        leader_epoch: LeaderEpoch::NONE,
        crc: 0,
        attributes: Attributes(0),
        last_offset_delta: -1,
        base_timestamp_ms: NO_TIMESTAMP,
        max_timestamp_ms: NO_TIMESTAMP,
        producer_id: ProducerId::NONE,
        producer_epoch: ProducerEpoch(-1),
        base_sequence: NO_SEQUENCE,
        record_count: 0,
    };

    /// Reads the header at the front of `bytes`. Only what is needed to find the next batch is checked.
    ///
    /// # Errors
    /// When the bytes are too few, the length is impossible, or the magic is not 2.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let incomplete = |needed_bytes| BatchError::Incomplete { needed_bytes, present_bytes: bytes.len() };
        // Read the length and magic first. They have the same position in every format, so a legacy message can be
        // distinguished from garbage.
        let mut prefix = bytes.get(8..CRC_AT).ok_or_else(|| incomplete(HEADER_BYTES))?;
        let length_bytes = prefix.get_i32();
        prefix.advance(4);
        let magic = prefix.get_i8();
        if length_bytes < 0 {
            return Err(BatchError::Length(length_bytes));
        }
        if magic != MAGIC {
            return Err(BatchError::Magic(magic));
        }
        if (length_bytes as usize) < HEADER_BYTES - LENGTH_PREFIX_BYTES {
            return Err(BatchError::Length(length_bytes));
        }
        let header = bytes.first_chunk::<HEADER_BYTES>().ok_or_else(|| incomplete(HEADER_BYTES))?;
        Ok(Self::read(header))
    }

    fn read(header: &[u8; HEADER_BYTES]) -> Self {
        let mut fields = header.as_slice();
        let base_offset = Offset(fields.get_i64());
        let length_bytes = fields.get_i32();
        let leader_epoch = LeaderEpoch(fields.get_i32());
        fields.advance(1);
        Self {
            base_offset,
            length_bytes,
            leader_epoch,
            crc: fields.get_u32(),
            attributes: Attributes(fields.get_i16()),
            last_offset_delta: fields.get_i32(),
            base_timestamp_ms: fields.get_i64(),
            max_timestamp_ms: fields.get_i64(),
            producer_id: ProducerId(fields.get_i64()),
            producer_epoch: ProducerEpoch(fields.get_i16()),
            base_sequence: fields.get_i32(),
            record_count: fields.get_i32(),
        }
    }

    /// Encodes the header without recomputing `crc`.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; HEADER_BYTES] {
        use bytes::BufMut as _;
        let mut header = [0; HEADER_BYTES];
        let mut fields = header.as_mut_slice();
        fields.put_i64(self.base_offset.0);
        fields.put_i32(self.length_bytes);
        fields.put_i32(self.leader_epoch.0);
        fields.put_i8(MAGIC);
        fields.put_u32(self.crc);
        fields.put_i16(self.attributes.0);
        fields.put_i32(self.last_offset_delta);
        fields.put_i64(self.base_timestamp_ms);
        fields.put_i64(self.max_timestamp_ms);
        fields.put_i64(self.producer_id.0);
        fields.put_i16(self.producer_epoch.0);
        fields.put_i32(self.base_sequence);
        fields.put_i32(self.record_count);
        header
    }

    /// The whole batch's size: header and records.
    #[must_use]
    pub const fn size_bytes(&self) -> usize {
        // The cast is safe, because `parse` has checked that the length is positive.
        self.length_bytes as usize + LENGTH_PREFIX_BYTES
    }

    /// The batch's last offset, even if compaction has removed that record.
    #[must_use]
    pub const fn last_offset(&self) -> Offset {
        self.base_offset.plus(self.last_offset_delta as i64)
    }

    /// The offset after the batch.
    #[must_use]
    pub const fn next_offset(&self) -> Offset {
        self.last_offset().plus(1)
    }

    /// Whether an idempotent producer wrote the batch. Every negative id means no producer.
    #[must_use]
    pub const fn has_producer(&self) -> bool {
        self.producer_id.0 >= 0
    }

    /// The last record's sequence number. Sequence numbers wrap to 0 after `i32::MAX`.
    #[must_use]
    pub const fn last_sequence(&self) -> i32 {
        if self.base_sequence == NO_SEQUENCE {
            return NO_SEQUENCE;
        }
        (self.base_sequence as i64 + self.last_offset_delta as i64).rem_euclid(1 << 31) as i32
    }

    /// The time after which the batch's tombstones or markers may be dropped, once compaction has set it.
    #[must_use]
    pub const fn delete_horizon_ms(&self) -> Option<i64> {
        if self.attributes.has_delete_horizon() { Some(self.base_timestamp_ms) } else { None }
    }

    /// Checks a whole batch's `bytes` against this header's CRC32C.
    ///
    /// # Errors
    /// [`BatchError::Crc`] when they differ.
    pub fn verify_crc(&self, bytes: &[u8]) -> Result<(), BatchError> {
        let computed = crc_fast::crc32_iscsi(bytes.get(ATTRIBUTES_AT..).unwrap_or_default());
        if computed == self.crc { Ok(()) } else { Err(BatchError::Crc { stored: self.crc, computed }) }
    }

    /// Assigns the base offset, the leader epoch and optionally the log append time. The CRC is recomputed only when
    /// the time is set, because it does not cover the other two fields.
    pub(super) fn stamp(
        &mut self,
        records: &[u8],
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
        append_time_ms: Option<i64>,
    ) {
        (self.base_offset, self.leader_epoch) = (base_offset, leader_epoch);
        if let Some(append_time_ms) = append_time_ms {
            self.attributes = self.attributes.with_timestamp_type(TimestampType::LogAppendTime);
            self.max_timestamp_ms = append_time_ms;
            self.crc = self.crc_with(records);
        }
    }

    /// Sets the length and CRC and builds the batch. `records` must already be compressed with the header's
    /// codec.
    pub(super) fn seal(mut self, records: &[u8]) -> Batch {
        self.length_bytes = (HEADER_BYTES - LENGTH_PREFIX_BYTES + records.len()) as i32;
        self.crc = self.crc_with(records);
        Batch { header: self, bytes: [&self.to_bytes(), records].concat().into() }
    }

    /// The CRC32C of the header and `records`.
    pub(super) fn crc_with(&self, records: &[u8]) -> u32 {
        let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
        digest.update(self.to_bytes().get(ATTRIBUTES_AT..).unwrap_or_default());
        digest.update(records);
        digest.finalize() as u32
    }
}
