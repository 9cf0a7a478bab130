//! Reads the local records of an upload, and cuts them into blocks and parts.

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::log::ReadError;
use storage::{PartitionError, now_ms};
use wire::batch::{BatchHeader, Batches, NO_TIMESTAMP};
use wire::ids::Offset;

use super::RemoteLog;
use crate::RemoteError;
use crate::manifest::Block;

const BLOCK_BYTES: usize = 1 << 20;
/// An upload ends its segment early after this many aborted transactions, to bound the manifest's size.
const ABORTED_MAX: usize = 10_000;

/// The metadata collected so far for a segment that is being uploaded.
#[derive(Debug, Default)]
pub(super) struct Draft {
    /// The next offset to copy.
    pub(super) next: Offset,
    pub(super) parts: u32,
    pub(super) blocks: Vec<Block>,
    pub(super) aborted: BTreeSet<(i64, i64, i64)>,
    has_untimed: bool,
}

impl Draft {
    pub(super) fn starting_at(next: Offset) -> Self {
        Self { next, ..Self::default() }
    }

    pub(super) fn is_done(&self, end: Offset) -> bool {
        self.next >= end || self.aborted.len() >= ABORTED_MAX
    }

    /// Records `batches` as a block at byte `position` of the current data object. Returns whether any is
    /// transactional.
    fn add_block(&mut self, batches: &Bytes, position: usize) -> Result<bool, RemoteError> {
        let mut max_timestamp = NO_TIMESTAMP;
        let mut is_transactional = false;
        for batch in Batches::new(batches.clone()) {
            // Check the CRC here, because the log returns its newest batches unverified.
            let batch = batch.and_then(|batch| batch.verify_crc().map(|()| batch));
            let header = batch
                .map_err(|error| RemoteError::damaged(format!("for offset {}", self.next), error))?
                .header;
            self.next = header.next_offset();
            self.has_untimed |= header.max_timestamp_ms == NO_TIMESTAMP;
            max_timestamp = max_timestamp.max(header.max_timestamp_ms);
            is_transactional |= header.attributes.is_transactional();
        }
        let position = position as u32;
        let bytes = batches.len() as u32;
        let crc32c = crc_fast::crc32_iscsi(batches);
        self.blocks.push(Block {
            end: self.next.0,
            max_timestamp,
            part: self.parts,
            position,
            bytes,
            crc32c,
        });
        Ok(is_transactional)
    }

    pub(super) fn latest_ms(&self) -> i64 {
        let latest = self.blocks.iter().map(|block| block.max_timestamp).max().unwrap_or(NO_TIMESTAMP);
        if self.has_untimed { latest.max(now_ms()) } else { latest }
    }
}

impl RemoteLog {
    /// Reads the next part, of about `part_bytes`, and adds it to `draft`. Returns no blocks if no record is left.
    pub(super) async fn read_part(
        &self,
        draft: &mut Draft,
        end: Offset,
        part_bytes: usize,
    ) -> Result<Vec<Bytes>, RemoteError> {
        let mut pieces = Vec::new();
        let mut position = 0;
        while position < part_bytes && !draft.is_done(end) {
            let from = draft.next;
            // The blocks of a small part are small too, so that it does not end up much larger than wanted.
            let batches = self.read_block(from, end, BLOCK_BYTES.min(part_bytes * 2 / 7)).await?;
            if batches.is_empty() {
                draft.next = end;
                break;
            }
            if draft.add_block(&batches, position)? {
                let aborted = self.log.aborted_transactions(from, draft.next).await?;
                draft
                    .aborted
                    .extend(aborted.iter().map(|it| (it.producer_id.0, it.first_offset.0, it.last_offset.0)));
            }
            position += batches.len();
            pieces.push(batches);
        }
        draft.parts += u32::from(!pieces.is_empty());
        Ok(pieces)
    }

    /// Reads a part of `draft`, which starts at `base`, again. It must have the same bytes as before, because the
    /// store may still complete an earlier write of it that timed out.
    pub(super) async fn read_part_again(
        &self,
        draft: &Draft,
        base: Offset,
        part: u32,
    ) -> Result<Vec<Bytes>, RemoteError> {
        let mut pieces = Vec::new();
        let mut from = base;
        for block in draft.blocks.iter().take_while(|block| block.part <= part) {
            if block.part == part {
                let batches = self.read_block(from, Offset(block.end), block.bytes as usize).await?;
                if batches.len() != block.bytes as usize || crc_fast::crc32_iscsi(&batches) != block.crc32c {
                    return Err(RemoteError::Truncated);
                }
                pieces.push(batches);
            }
            from = Offset(block.end);
        }
        Ok(pieces)
    }

    /// Reads the next block of batches from the local log. Empty if compaction removed all records in `from..end`.
    async fn read_block(&self, from: Offset, end: Offset, block_bytes: usize) -> Result<Bytes, RemoteError> {
        let read = async |max_bytes, upto| match self.log.read(from, max_bytes, upto, true).await {
            Err(PartitionError::Read(ReadError::OutOfRange { .. })) => Err(RemoteError::Truncated),
            read => Ok(read?.into_bytes()),
        };
        let batches = read(block_bytes, end).await?;
        if !batches.is_empty() {
            return Ok(batches);
        }
        // The read was empty, either because compaction removed all records in `from..end` or because the segment is
        // being truncated or split. If the next batch starts at or after `end`, the cause is compaction. Otherwise
        // fail the upload, so that it does not skip records.
        match BatchHeader::parse(&read(0, self.log.end_offset()).await?) {
            Ok(next) if next.base_offset >= end => Ok(batches),
            _ => Err(RemoteError::Truncated),
        }
    }
}
