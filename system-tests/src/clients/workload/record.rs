//! Record values that carry their producer, sequence number and checksum.

use std::sync::LazyLock;

use crc_fast::CrcAlgorithm::Crc32Iscsi;
use rdkafka::message::{BorrowedMessage, Headers as _, Message as _};

/// The record header that carries a tombstone's `Stamp` (its ID and transaction), since a tombstone has no value.
pub(super) const STAMP_HEADER: &str = "stamp";

/// The size of the fixed fields in a record's value: producer, sequence, transaction and checksum.
const HEADER_BYTES: usize = 4 + 8 + 4 + 4;

/// The maximum size of a record's padding.
const RECORD_BYTES_MAX: usize = 512 << 10;

/// Incompressible bytes. Each record takes its padding from a different offset.
static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    };
    (0..RECORD_BYTES_MAX / 4).flat_map(|_| next()).collect()
});

/// Identifies a record uniquely within a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordId {
    /// The producer's number in its workload.
    pub producer: u32,
    /// Counts the producer's records from 0.
    pub sequence: u64,
}

impl std::fmt::Display for RecordId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "p{}#{}", self.producer, self.sequence)
    }
}

/// The data encoded in a record's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The record's ID.
    pub id: RecordId,
    /// The index of the record's transaction among its producer's transactions, or `None` if not transactional.
    pub transaction: Option<u32>,
}

const NO_TRANSACTION: u32 = u32::MAX;

impl Stamp {
    /// Encodes the stamp into `value`, padded to `bytes`.
    pub fn encode(&self, bytes: usize, value: &mut Vec<u8>) {
        let padding = bytes.saturating_sub(HEADER_BYTES).min(RECORD_BYTES_MAX);
        let start = usize::try_from(self.id.sequence.wrapping_mul(64)).unwrap_or(0) % RECORD_BYTES_MAX;
        value.clear();
        value.extend_from_slice(&[0; 4]);
        value.extend_from_slice(&self.id.producer.to_le_bytes());
        value.extend_from_slice(&self.id.sequence.to_le_bytes());
        value.extend_from_slice(&self.transaction.unwrap_or(NO_TRANSACTION).to_le_bytes());
        value.extend_from_slice(NOISE.get(start..start + padding).unwrap_or_default());
        let checksum = checksum(value.get(4..).unwrap_or_default());
        value.iter_mut().zip(checksum.to_le_bytes()).for_each(|(byte, sum)| *byte = sum);
    }

    /// Decodes a message's record ID and transaction from its value, or from a header for a tombstone. `None` if
    /// corrupt.
    pub(super) fn of(message: &BorrowedMessage<'_>) -> Option<Self> {
        let header = || message.headers()?.iter().find(|header| header.key == STAMP_HEADER)?.value;
        Self::decode(message.payload().or_else(header)?)
    }

    /// The stamp as the columns of a [`Packed`](super::packed::Packed) row.
    pub(super) fn to_columns(self) -> [i64; 3] {
        [self.id.producer.into(), self.id.sequence.cast_signed(), self.transaction.map_or(-1, i64::from)]
    }

    /// Decodes the columns written by [`Self::to_columns`]. Returns `None` if the producer column is negative, which
    /// marks a record whose value could not be decoded.
    pub(super) fn from_columns([producer, sequence, transaction]: [i64; 3]) -> Option<Self> {
        let id = RecordId { producer: u32::try_from(producer).ok()?, sequence: sequence.cast_unsigned() };
        Some(Self { id, transaction: u32::try_from(transaction).ok() })
    }

    /// Decodes a value. Returns `None` if it is truncated or its checksum is wrong.
    #[must_use]
    pub fn decode(value: &[u8]) -> Option<Self> {
        let (sum, rest) = value.split_first_chunk::<4>()?;
        if checksum(rest) != u32::from_le_bytes(*sum) {
            return None;
        }
        let (producer, rest) = rest.split_first_chunk::<4>()?;
        let (sequence, rest) = rest.split_first_chunk::<8>()?;
        let (transaction, _) = rest.split_first_chunk::<4>()?;
        Some(Self {
            id: RecordId { producer: u32::from_le_bytes(*producer), sequence: u64::from_le_bytes(*sequence) },
            transaction: Some(u32::from_le_bytes(*transaction))
                .filter(|transaction| *transaction != NO_TRANSACTION),
        })
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    // Use `Digest` for speed: `crc_fast::checksum` would be inlined into this crate, and so be unoptimized in
    // debug builds.
    let mut digest = crc_fast::Digest::new(Crc32Iscsi);
    digest.update(bytes);
    // `crc_fast` returns the 32-bit CRC in a `u64`, so this conversion cannot fail.
    u32::try_from(digest.finalize()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_read_back_and_a_damaged_one_is_not() {
        let stamp = Stamp { id: RecordId { producer: 3, sequence: 70_000 }, transaction: Some(2) };
        let mut value = Vec::new();
        for bytes in [0, 100, RECORD_BYTES_MAX] {
            stamp.encode(bytes, &mut value);
            assert_eq!(Stamp::decode(&value), Some(stamp));
        }
        assert_eq!(value.len(), RECORD_BYTES_MAX);
        value[5_000] ^= 1;
        assert_eq!(Stamp::decode(&value), None);
        assert_eq!(Stamp::decode(&[]), None);
    }
}
