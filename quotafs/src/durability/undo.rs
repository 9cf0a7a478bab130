//! Computes the changes that roll a file back to the state in which a power loss would leave it.
//!
//! A dry run reports the size of an [`Undo`], and a real crash applies the same `Undo`, so the report always matches
//! what a crash would lose.

use std::collections::BTreeMap;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use rustix::fs::{FallocateFlags, fallocate, fstat, ftruncate};
use rustix::io::{Errno, pread, pwrite};

use super::files::Unsynced;
use super::model::{Fate, Journal};
use crate::quota::{BLOCK_BYTES, Extents};
use crate::volume::allocated_extents;

const BLOCK: usize = BLOCK_BYTES as usize;

#[derive(Debug)]
pub(super) struct Undo<'a> {
    file: Arc<OwnedFd>,
    current_size: u64,
    size: u64,
    /// The content to restore in each block, implicitly padded with zeros.
    blocks: BTreeMap<u64, &'a [u8]>,
    /// Blocks that become holes again.
    holes: Extents,
    /// The blocks that were allocated at the last sync, or `None` if the inode's unsynced changes survive the power
    /// loss. It is used to restore the space that was preallocated beyond the end of the file.
    allocated: Option<&'a Extents>,
}

impl<'a> Undo<'a> {
    /// An undo that changes nothing.
    pub(super) fn new(file: Arc<OwnedFd>) -> Result<Self, Errno> {
        let size = fstat(&file)?.st_size.unsigned_abs();
        let (blocks, holes) = Default::default();
        Ok(Self { file, current_size: size, size, blocks, holes, allocated: None })
    }

    /// Adds blocks to revert regardless of which unsynced changes survive.
    pub(super) fn lose_blocks(&mut self, blocks: &'a BTreeMap<u64, Vec<u8>>) {
        self.blocks.extend(blocks.iter().map(|(block, data)| (*block, data.as_slice())));
    }

    /// Adds to this undo the unsynced changes that do not survive the crash, according to `fate`.
    pub(super) fn lose(&mut self, unsynced: &'a Unsynced, fate: Fate<'_>) -> Result<(), Errno> {
        let is_committed = fate.journal == Journal::Committed;
        if fate.keeps_inode() && (fate.keeps_all_blocks() || is_committed && unsynced.is_flushed) {
            return Ok(());
        }

        let is_truncated = unsynced.min_size < unsynced.size;
        let durable_size = if is_committed { unsynced.min_size } else { unsynced.size };
        let mut allocated = unsynced.allocated.clone();
        if is_committed && is_truncated {
            allocated.remove(durable_size.div_ceil(BLOCK_BYTES)..u64::MAX);
        }

        // A newly allocated block is also lost if the journal transaction that allocated it is lost.
        let is_new =
            |block| !allocated.contains(block) || is_truncated && block >= unsynced.min_size / BLOCK_BYTES;
        let is_lost = |block| !fate.keeps(block) || fate.journal == Journal::Lost && is_new(block);

        if is_committed {
            // ext4 writes delayed blocks before it commits the length that covers them. So the file ends at the first
            // lost appended block, unless the journal has a greater length already.
            let mut appended = durable_size / BLOCK_BYTES..self.current_size.div_ceil(BLOCK_BYTES);
            let first_lost = appended.find(|block| is_lost(*block));
            self.size = first_lost
                .map_or(self.current_size, |block| unsynced.journalled_size.max(block * BLOCK_BYTES));
        } else if !fate.keeps_inode() {
            (self.size, self.allocated) = (durable_size, Some(&unsynced.allocated));
        }

        let end = self.size.div_ceil(BLOCK_BYTES);
        for (&block, data) in unsynced.blocks.range(..end) {
            if allocated.contains(block) && is_lost(block) {
                self.blocks.insert(block, data.get(..bytes_in(block, durable_size)).unwrap_or(data));
            }
        }
        for run in allocated_extents(&self.file)?.runs() {
            for block in allocated.missing(run.start..run.end.min(end).max(run.start)).flatten() {
                if is_lost(block) {
                    self.holes.insert(block..block + 1);
                }
            }
        }
        let preallocated = within(&allocated, durable_size.div_ceil(BLOCK_BYTES)..end).flatten();
        self.blocks.extend(preallocated.filter(|block| is_lost(*block)).map(|block| (block, [].as_slice())));
        Ok(())
    }

    /// The number of bytes that applying this undo would change, add or remove.
    pub(super) fn bytes(&self) -> Result<u64, Errno> {
        let common = self.size.min(self.current_size);
        let holes = self.holes.runs().cloned().flatten().map(|block| (block, [].as_slice()));
        let mut bytes = self.size.abs_diff(self.current_size);
        for (block, data) in self.blocks.iter().map(|(block, data)| (*block, *data)).chain(holes) {
            let mut current = vec![0; bytes_in(block, common)];
            pread(&self.file, &mut current, block * BLOCK_BYTES)?;
            let durable = padded(data, current.len());
            if current != durable {
                bytes +=
                    current.iter().zip(durable).filter(|(current, durable)| **current != *durable).count()
                        as u64;
            }
        }
        Ok(bytes)
    }

    pub(super) fn apply(&self) -> Result<(), Errno> {
        // If the old allocation is being restored, call `ftruncate` even when the length is unchanged, because that
        // frees the blocks preallocated past EOF.
        if self.size != self.current_size || self.allocated.is_some() {
            ftruncate(&self.file, self.size)?;
        }
        self.blocks.iter().try_for_each(|(block, data)| self.write(*block, data))?;
        for hole in self.holes.runs() {
            match allocate(&self.file, FallocateFlags::PUNCH_HOLE, hole) {
                Err(Errno::OPNOTSUPP) => hole.clone().try_for_each(|block| self.write(block, &[]))?,
                punched => punched?,
            }
        }
        let Some(allocated) = self.allocated else { return Ok(()) };
        within(allocated, self.size.div_ceil(BLOCK_BYTES)..u64::MAX)
            .try_for_each(|run| allocate(&self.file, FallocateFlags::empty(), &run))
    }

    fn write(&self, block: u64, data: &[u8]) -> Result<(), Errno> {
        let data = padded(data, bytes_in(block, self.size));
        let mut rest = data.as_slice();
        while !rest.is_empty() {
            let written = pwrite(&self.file, rest, block * BLOCK_BYTES + (data.len() - rest.len()) as u64)?;
            rest = rest.get(written..).unwrap_or_default();
        }
        Ok(())
    }
}

/// The parts of `extents` that lie in `blocks`.
pub(super) fn within(extents: &Extents, blocks: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let runs = extents.runs().map(move |run| run.start.max(blocks.start)..run.end.min(blocks.end));
    runs.filter(|run| !run.is_empty())
}

/// The number of bytes of block `block` that lie before EOF in a file of `size` bytes.
pub(super) fn bytes_in(block: u64, size: u64) -> usize {
    usize::try_from(size.saturating_sub(block * BLOCK_BYTES)).map_or(BLOCK, |left| left.min(BLOCK))
}

fn padded(data: &[u8], length: usize) -> Vec<u8> {
    let mut padded = vec![0; length];
    let data = data.get(..length).unwrap_or(data);
    padded.split_at_mut(data.len()).0.copy_from_slice(data);
    padded
}

fn allocate(file: &OwnedFd, flags: FallocateFlags, blocks: &Range<u64>) -> Result<(), Errno> {
    let length = (blocks.end - blocks.start) * BLOCK_BYTES;
    fallocate(file, flags | FallocateFlags::KEEP_SIZE, blocks.start * BLOCK_BYTES, length)
}
