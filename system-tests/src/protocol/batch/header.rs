//! The layout of a batch's header.

use bytes::{Buf as _, BufMut as _};
use crc_fast::CrcAlgorithm::Crc32Iscsi;

pub(super) const HEADER_BYTES: usize = 61;

pub(super) const BASE_OFFSET: Field = Field { start: 0, end: 8 };
/// The number of bytes that follow this field.
pub(super) const LENGTH: Field = BASE_OFFSET.next(4);
pub(super) const LEADER_EPOCH: Field = LENGTH.next(4);
pub(super) const MAGIC: Field = LEADER_EPOCH.next(1);
/// The checksum of the bytes that follow this field.
pub(super) const CRC: Field = MAGIC.next(4);
pub(super) const ATTRIBUTES: Field = CRC.next(2);
pub(super) const LAST_OFFSET_DELTA: Field = ATTRIBUTES.next(4);
pub(super) const BASE_TIMESTAMP: Field = LAST_OFFSET_DELTA.next(8);
pub(super) const MAX_TIMESTAMP: Field = BASE_TIMESTAMP.next(8);
pub(super) const PRODUCER_ID: Field = MAX_TIMESTAMP.next(8);
pub(super) const PRODUCER_EPOCH: Field = PRODUCER_ID.next(2);
pub(super) const BASE_SEQUENCE: Field = PRODUCER_EPOCH.next(4);
pub(super) const COUNT: Field = BASE_SEQUENCE.next(4);

// The bits of the attributes.
pub(super) const CODEC_MASK: i64 = 0x07;
pub(super) const LOG_APPEND_TIME: i64 = 0x08;
pub(super) const TRANSACTIONAL: i64 = 0x10;
pub(super) const CONTROL: i64 = 0x20;
pub(super) const DELETE_HORIZON: i64 = 0x40;

/// The position of a signed big-endian integer in the header.
#[derive(Clone, Copy)]
pub(super) struct Field {
    start: usize,
    pub(super) end: usize,
}

impl Field {
    const fn next(self, width: usize) -> Self {
        Self { start: self.end, end: self.end + width }
    }

    /// Returns 0 if `batch` is too short to have this field.
    pub(super) fn get(self, batch: &[u8]) -> i64 {
        batch.get(self.start..self.end).map_or(0, |mut bytes| bytes.get_int(bytes.len()))
    }

    /// Stores the low bytes of `value`. Does nothing if `batch` is too short to have this field.
    pub(super) fn set(self, batch: &mut [u8], value: i64) {
        if let Some(mut bytes) = batch.get_mut(self.start..self.end) {
            bytes.put_int(value, bytes.len());
        }
    }
}

/// The correct value of [`CRC`].
pub(super) fn checksum(batch: &[u8]) -> i64 {
    (crc_fast::checksum(Crc32Iscsi, batch.get(CRC.end..).unwrap_or_default()) as i32).into()
}
