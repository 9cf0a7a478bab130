//! Records that tell who wrote them, which one they are, and whether they are whole.

use std::sync::LazyLock;

use crc_fast::CrcAlgorithm::Crc32Iscsi;
use rdkafka::message::{BorrowedMessage, Headers as _, Message as _};

/// The header in which a tombstone, which has no value, carries its stamp.
pub(super) const STAMP_HEADER: &str = "stamp";

/// Producer, sequence, transaction and checksum.
const HEADER_BYTES: usize = 4 + 8 + 4 + 4;

/// No record is larger.
const RECORD_BYTES_MAX: usize = 512 << 10;

/// Bytes that do not compress; every record takes its filling from another place.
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

/// Which record of which producer; no two in a history are the same.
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
    /// Which record it is.
    pub id: RecordId,
    /// The producer's transaction that it belongs to, counted from 0.
    pub transaction: Option<u32>,
}

const NO_TRANSACTION: u32 = u32::MAX;

impl Stamp {
    /// Writes a value of `bytes` bytes (at least the stamp's own) into `value`.
    pub fn encode(&self, bytes: usize, value: &mut Vec<u8>) {
        let filling = bytes.saturating_sub(HEADER_BYTES).min(RECORD_BYTES_MAX);
        let start = usize::try_from(self.id.sequence.wrapping_mul(64)).unwrap_or(0) % RECORD_BYTES_MAX;
        value.clear();
        value.extend_from_slice(&[0; 4]);
        value.extend_from_slice(&self.id.producer.to_le_bytes());
        value.extend_from_slice(&self.id.sequence.to_le_bytes());
        value.extend_from_slice(&self.transaction.unwrap_or(NO_TRANSACTION).to_le_bytes());
        value.extend_from_slice(NOISE.get(start..start + filling).unwrap_or_default());
        let checksum = checksum(value.get(4..).unwrap_or_default());
        value.iter_mut().zip(checksum.to_le_bytes()).for_each(|(byte, sum)| *byte = sum);
    }

    /// The stamp of a record or a tombstone, or nothing where it is damaged.
    pub(super) fn of(message: &BorrowedMessage<'_>) -> Option<Self> {
        let header = || message.headers()?.iter().find(|header| header.key == STAMP_HEADER)?.value;
        Self::decode(message.payload().or_else(header)?)
    }

    /// The stamp as the columns of a [`Packed`](super::packed::Packed) row.
    pub(super) fn to_columns(self) -> [i64; 3] {
        [self.id.producer.into(), self.id.sequence.cast_signed(), self.transaction.map_or(-1, i64::from)]
    }

    /// Nothing for a negative producer.
    pub(super) fn from_columns([producer, sequence, transaction]: [i64; 3]) -> Option<Self> {
        let id = RecordId { producer: u32::try_from(producer).ok()?, sequence: sequence.cast_unsigned() };
        Some(Self { id, transaction: u32::try_from(transaction).ok() })
    }

    /// Reads a value back, or nothing where it is not what was written.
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
    // `crc_fast::checksum` is inlined into this crate, and so is unoptimized in a debug build. A digest is not.
    let mut digest = crc_fast::Digest::new(Crc32Iscsi);
    digest.update(bytes);
    // A CRC-32 fits: the crate returns every width in 64 bits.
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
