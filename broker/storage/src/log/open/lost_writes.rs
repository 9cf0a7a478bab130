//! Decides whether an unreadable range in a segment was caused by a power loss before the data was synced.

use std::ops::Range;

use super::evidence::complete_batch_end;
use crate::FileError;
use crate::log::io::DiskFile;
use crate::log::segment::batches::Hole;

/// The granularity at which lost writes are detected. Every disk's block size is a multiple of it.
const BLOCK_BYTES: u64 = 128;

/// A run of this many zeros counts as a block that was never written.
const ZEROS_MIN: usize = 64;
const READ_BYTES: usize = 1 << 20;

/// Returns whether the unreadable range `hole` can be explained by writes that never reached the disk. Returns false
/// for a batch that was fully written and later corrupted.
pub(crate) fn is_lost_write(file: &DiskFile, hole: &Hole) -> Result<bool, FileError> {
    let Range { start, end } = hole.bytes;
    if complete_batch_end(file, hole, false)?.is_none() {
        return Ok(true);
    }
    let is_zero = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);

    // A batch usually starts partway through a disk block. If the append never reached that block on disk, the block
    // reads as zeros from the batch's start to the block's end. Treat that as a lost write, unless those bytes are
    // just the leading zeros of the batch's base offset.
    let first = file.read_at(start, ((start + 1).next_multiple_of(BLOCK_BYTES).min(end) - start) as usize)?;
    let expected = hole.offsets.start.0.to_be_bytes();
    if is_zero(&first) && !expected.starts_with(&first) {
        return Ok(true);
    }
    let last_block = ((end - 1) / BLOCK_BYTES * BLOCK_BYTES).max(start);
    if end == file.size_bytes()? && is_zero(&file.read_at(last_block, (end - last_block) as usize)?) {
        return Ok(true);
    }

    let mut zeros = 0;
    for position in (start..end).step_by(READ_BYTES) {
        for byte in file.read_at(position, READ_BYTES.min((end - position) as usize))? {
            zeros = if byte == 0 { zeros + 1 } else { 0 };
            if zeros >= ZEROS_MIN {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
