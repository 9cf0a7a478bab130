//! The blocks of one file, and what is left of them after a power loss, a failed sync or a bad sector.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::random::Random;

pub(crate) const BLOCK_BYTES: usize = 4096;
/// Changes are written back after this long without a sync, as by Linux's defaults.
pub(super) const WRITEBACK_MS: u64 = 30_000;

/// What a power loss leaves of a file's unsynced changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Survival {
    Nothing,
    /// The blocks up to a random one.
    Prefix,
    /// The length, and each block by chance.
    SomeBlocks,
}

#[derive(Clone, Default)]
enum Block {
    #[default]
    Hole,
    Zeros,
    Data(Arc<[u8; BLOCK_BYTES]>),
}

#[derive(Clone, Default)]
pub(crate) struct Content {
    blocks: Vec<Block>,
    length: usize,
    allocated_blocks: u64,
    /// This many blocks from the start are allocated, whatever `blocks` has there.
    preallocated: usize,
    synced: Option<Synced>,
    /// What the disk has in place of the blocks that a failed sync has marked clean. `blocks` has their cached pages.
    unwritten: BTreeMap<usize, Block>,
    /// The bytes of bad sectors.
    unreadable: Vec<Range<usize>>,
}

/// The content at the last sync, if it has changed since.
#[derive(Clone)]
struct Synced {
    changed_ms: u64,
    length: usize,
    /// Only those that have changed.
    blocks: BTreeMap<usize, Block>,
}

impl Content {
    pub(crate) fn length(&self) -> usize {
        self.length
    }

    pub(crate) fn allocated_blocks(&self) -> u64 {
        self.allocated_blocks
    }

    /// As on Linux, a read that reaches a bad sector is short, and one that starts in it fails.
    pub(crate) fn read(&self, position: usize, bytes: &mut [u8]) -> crate::os::Result<usize> {
        let ahead = self.unreadable.iter().filter(|bad| bad.end > position);
        let readable = ahead.map(|bad| bad.start.saturating_sub(position)).fold(bytes.len(), usize::min);
        if readable == 0 && !bytes.is_empty() {
            return Err(libc::EIO);
        }
        Ok(self.copy_to(position, &mut bytes[..readable]))
    }

    fn copy_to(&self, position: usize, bytes: &mut [u8]) -> usize {
        let count = bytes.len().min(self.length.saturating_sub(position));
        let mut done = 0;
        while done < count {
            let (index, within) = ((position + done) / BLOCK_BYTES, (position + done) % BLOCK_BYTES);
            let part = &mut bytes[done..count.min(done + BLOCK_BYTES - within)];
            match self.blocks.get(index) {
                Some(Block::Data(data)) => part.copy_from_slice(&data[within..within + part.len()]),
                _ => part.fill(0),
            }
            done += part.len();
        }
        count
    }

    /// All bytes, with zeros for those of bad sectors.
    pub(crate) fn to_vec(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.length];
        self.copy_to(0, &mut bytes);
        bytes
    }

    /// Writes as much as fits into the file's blocks and `free_blocks` new ones. Without `is_kept`, the bytes take
    /// their space but read as zeros.
    pub(super) fn write(
        &mut self,
        position: usize,
        bytes: &[u8],
        free_blocks: u64,
        is_kept: bool,
        now_ms: u64,
    ) -> usize {
        const ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
        let blocks_max = self.allocated_blocks + free_blocks;
        self.begin_change(now_ms);
        let mut done = 0;
        while done < bytes.len() {
            let (index, within) = ((position + done) / BLOCK_BYTES, (position + done) % BLOCK_BYTES);
            let part = &bytes[done..bytes.len().min(done + BLOCK_BYTES - within)];
            if self.is_hole(index) && self.allocated_blocks == blocks_max {
                break;
            }
            let mut data = match self.replace(index, Block::Zeros) {
                Block::Data(data) => Some(data),
                _ if !is_kept || part == &ZEROS[..part.len()] => None,
                _ => Some(Arc::new(ZEROS)),
            };
            if let Some(mut data) = data.take() {
                Arc::make_mut(&mut data)[within..within + part.len()].copy_from_slice(part);
                self.blocks[index] = Block::Data(data);
            }
            done += part.len();
            self.length = self.length.max(position + done);
        }
        self.make_readable(&(position..position + done));
        done
    }

    pub(super) fn truncate(&mut self, length: usize, now_ms: u64) {
        self.begin_change(now_ms);
        self.clear(length..self.blocks.len().max(length.div_ceil(BLOCK_BYTES)) * BLOCK_BYTES);
        self.blocks.truncate(length.div_ceil(BLOCK_BYTES));
        let released = self.preallocated.saturating_sub(length.div_ceil(BLOCK_BYTES));
        self.preallocated -= released;
        self.allocated_blocks -= released as u64;
        self.length = length;
    }

    pub(super) fn punch_hole(&mut self, range: Range<usize>, now_ms: u64) {
        self.begin_change(now_ms);
        self.clear(range);
    }

    /// Allocates the first `length` bytes without changing the length. Returns whether `free_blocks` were enough.
    pub(super) fn preallocate(&mut self, length: usize, free_blocks: u64) -> bool {
        let wanted = length.div_ceil(BLOCK_BYTES).max(self.preallocated);
        let present = self
            .blocks
            .iter()
            .take(wanted)
            .skip(self.preallocated)
            .filter(|block| !matches!(block, Block::Hole))
            .count();
        let needed = (wanted - self.preallocated - present) as u64;
        if needed <= free_blocks {
            self.preallocated = wanted;
            self.allocated_blocks += needed;
        }
        needed <= free_blocks
    }

    pub(super) fn sync(&mut self) {
        self.synced = None;
    }

    /// Marks the dirty blocks clean without writing them, as Linux does when a sync fails. The new length is kept.
    /// Returns whether there were any.
    pub(super) fn fail_sync(&mut self, now_ms: u64) -> bool {
        let mut dirty = self.take_changes(now_ms).map(|synced| synced.blocks).unwrap_or_default();
        dirty.retain(|index, _| !matches!(self.blocks.get(*index), None | Some(Block::Hole)));
        let has_failed = !dirty.is_empty();
        for (index, block) in dirty {
            self.unwritten.insert(index, if matches!(block, Block::Hole) { Block::Zeros } else { block });
        }
        has_failed
    }

    /// Drops the pages that a failed sync has left only in the page cache, and returns whether there were any.
    pub(super) fn evict(&mut self) -> bool {
        let unwritten = std::mem::take(&mut self.unwritten);
        let has_lost = !unwritten.is_empty();
        for (index, block) in unwritten {
            self.set(index, block);
        }
        has_lost
    }

    /// Becomes what a program would get that copies the file, and syncs the copy.
    pub(super) fn become_copy(&mut self) {
        self.unwritten.clear();
        self.sync();
    }

    /// Destroys the bytes in `range`. Reading them fails until they are written again or freed.
    pub(super) fn make_unreadable(&mut self, range: Range<usize>, now_ms: u64) {
        self.write(range.start, &vec![0; range.len()], 0, true, now_ms);
        self.sync();
        self.unreadable.push(range);
    }

    fn make_readable(&mut self, range: &Range<usize>) {
        for bad in std::mem::take(&mut self.unreadable) {
            let parts = [bad.start..bad.end.min(range.start), bad.start.max(range.end)..bad.end];
            self.unreadable.extend(parts.into_iter().filter(|part| !part.is_empty()));
        }
    }

    /// Takes the changes that have been neither synced nor written back.
    fn take_changes(&mut self, now_ms: u64) -> Option<Synced> {
        self.synced.take().filter(|synced| now_ms < synced.changed_ms + WRITEBACK_MS)
    }

    /// Undoes unsynced changes, and returns whether there were any.
    pub(super) fn lose_power(&mut self, survival: Survival, random: &mut Random, now_ms: u64) -> bool {
        let Some(synced) = self.take_changes(now_ms) else { return false };
        let kept = if survival == Survival::Prefix { random.index(synced.blocks.len() + 1) } else { 0 };
        let mut length = if survival == Survival::SomeBlocks { self.length } else { synced.length };
        for (number, (index, block)) in synced.blocks.into_iter().enumerate() {
            if number < kept {
                length = length.max(self.length.min((index + 1) * BLOCK_BYTES));
            } else if survival != Survival::SomeBlocks || random.percent(50) {
                self.set(index, block);
            }
        }
        self.truncate(length, now_ms);
        self.sync();
        true
    }

    fn begin_change(&mut self, now_ms: u64) {
        if self.synced.as_ref().is_none_or(|synced| now_ms >= synced.changed_ms + WRITEBACK_MS) {
            self.synced = Some(Synced { changed_ms: now_ms, length: self.length, blocks: BTreeMap::new() });
        }
    }

    /// Frees the blocks within `range`, and zeroes the rest of it.
    fn clear(&mut self, range: Range<usize>) {
        self.make_readable(&range);
        for index in range.start / BLOCK_BYTES..range.end.div_ceil(BLOCK_BYTES).min(self.blocks.len()) {
            let start = index * BLOCK_BYTES;
            let within = range.start.saturating_sub(start)..(range.end - start).min(BLOCK_BYTES);
            let mut block = self.replace(index, Block::Hole);
            if within.len() < BLOCK_BYTES {
                if let Block::Data(data) = &mut block {
                    Arc::make_mut(data)[within].fill(0);
                }
                self.set(index, block);
            }
        }
    }

    fn is_hole(&self, index: usize) -> bool {
        index >= self.preallocated && matches!(self.blocks.get(index), None | Some(Block::Hole))
    }

    /// Like [`set`](Self::set), but a power loss may undo it.
    fn replace(&mut self, index: usize, block: Block) -> Block {
        let old = self.set(index, block);
        // A write to any part of a page makes all of it dirty again.
        let on_disk = self.unwritten.remove(&index);
        if let Some(synced) = &mut self.synced {
            synced.blocks.entry(index).or_insert_with(|| on_disk.unwrap_or_else(|| old.clone()));
        }
        old
    }

    fn set(&mut self, index: usize, block: Block) -> Block {
        if index >= self.blocks.len() {
            self.blocks.resize(index + 1, Block::Hole);
        }
        if index >= self.preallocated {
            self.allocated_blocks += u64::from(!matches!(block, Block::Hole));
            self.allocated_blocks -= u64::from(!matches!(self.blocks[index], Block::Hole));
        }
        std::mem::replace(&mut self.blocks[index], block)
    }
}
