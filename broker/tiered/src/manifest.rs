//! The description of a remote segment. It is written last, so a segment with a manifest is complete.

use std::ops::Range;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storage::AbortedTransaction;
use wire::ids::{LeaderEpoch, Offset, ProducerId};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The manifest's own object name, included so that the checksum covers it.
    pub(crate) segment: String,
    pub(crate) topic: String,
    pub(crate) partition: i32,
    /// Each leader epoch with its first offset, from the log's start to the segment's end.
    pub(crate) epochs: Vec<(i32, i64)>,
    pub(crate) blocks: Vec<Block>,
    /// Producer id, first offset and marker offset of each aborted transaction with records in the segment.
    pub(crate) aborted: Vec<(i64, i64, i64)>,
    pub(crate) snapshot_bytes: u64,
}

/// Consecutive batches within one of a segment's data objects. A block is read and checksummed as a unit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Block {
    /// The offset after the block's last batch.
    pub(crate) end: i64,
    pub(crate) max_timestamp: i64,
    pub(crate) part: u32,
    pub(crate) position: u32,
    pub(crate) bytes: u32,
    pub(crate) crc32c: u32,
}

/// The content of the `start` object: the records before this offset were deleted on purpose.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) log_start_offset: i64,
}

impl Block {
    pub(crate) fn range(&self) -> Range<u64> {
        u64::from(self.position)..u64::from(self.position) + u64::from(self.bytes)
    }
}

impl Manifest {
    pub(crate) fn epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        self.epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect()
    }

    /// The index of the first block that ends after `offset`.
    pub(crate) fn block_at(&self, offset: Offset) -> usize {
        self.blocks.partition_point(|block| block.end <= offset.0)
    }

    /// The indexes of the blocks from `first` to the end of the data object that contains it.
    pub(crate) fn rest_of_part(&self, first: usize) -> Range<usize> {
        let part = self.blocks.get(first).map(|block| block.part);
        first..first + self.blocks.iter().skip(first).take_while(|block| Some(block.part) == part).count()
    }

    /// Returns the part number and the size in bytes of each of the segment's data objects.
    pub(crate) fn parts(&self) -> impl Iterator<Item = (u32, u64)> {
        let last_blocks = self.blocks.chunk_by(|a, b| a.part == b.part).filter_map(<[Block]>::last);
        last_blocks.map(|block| (block.part, block.range().end))
    }

    /// The aborted transactions that have records among `offsets`.
    pub(crate) fn aborted_among(&self, offsets: Range<Offset>) -> Vec<AbortedTransaction> {
        let overlapping =
            self.aborted.iter().filter(|(_, first, last)| *first < offsets.end.0 && *last >= offsets.start.0);
        let transaction = |&(producer_id, first, last): &(i64, i64, i64)| AbortedTransaction {
            producer_id: ProducerId(producer_id),
            first_offset: Offset(first),
            last_offset: Offset(last),
            last_stable_offset: Offset(first),
        };
        overlapping.map(transaction).collect()
    }

    /// The manifest's approximate size in memory.
    pub(crate) fn weight_bytes(&self) -> u64 {
        (512 + 32 * (self.blocks.len() + self.aborted.len() + self.epochs.len())) as u64
    }
}

/// Encodes `value` as one line of JSON, followed by a line with the JSON's CRC-32C.
pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    // Serialization cannot fail for the types used here.
    let json = serde_json::to_string(value).unwrap_or_default();
    format!("{json}\n{:08x}\n", crc_fast::crc32_iscsi(json.as_bytes())).into()
}

pub(crate) fn decode<T: DeserializeOwned>(content: &[u8]) -> Result<T, String> {
    let lines = str::from_utf8(content).ok().and_then(|text| text.strip_suffix('\n')?.split_once('\n'));
    let intact =
        lines.filter(|(json, crc)| *crc == format!("{:08x}", crc_fast::crc32_iscsi(json.as_bytes())));
    let (json, _) = intact.ok_or("its checksum does not match")?;
    serde_json::from_str(json).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_read_and_written_unchanged() {
        let manifest = include_bytes!("../fixtures/v1/manifest");
        let start = include_bytes!("../fixtures/v1/start");
        assert_eq!(encode(&decode::<Manifest>(manifest).unwrap()), manifest.as_slice());
        assert_eq!(decode::<Start>(start).unwrap().log_start_offset, 42);
    }

    #[test]
    fn every_changed_bit_and_every_truncation_is_detected() {
        let blocks = vec![Block { end: 5, bytes: 70, ..Block::default() }];
        let manifest =
            Manifest { epochs: vec![(1, 0)], blocks, aborted: vec![(7, 1, 4)], ..Manifest::default() };
        let content = encode(&manifest);
        assert_eq!(decode(&content), Ok(manifest));
        for position in 0..content.len() {
            assert!(decode::<Manifest>(&content[..position]).is_err());
            for bit in 0..8 {
                let mut changed = content.to_vec();
                changed[position] ^= 1 << bit;
                assert!(decode::<Manifest>(&changed).is_err(), "bit {bit} of byte {position}");
            }
        }
    }
}
