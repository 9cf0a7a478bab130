//! The last synced content of files that have unsynced changes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap, hash_map};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::fs::fstat;
use rustix::io::{Errno, pread};

use super::Pin;
use super::model::Fate;
use super::undo::{Undo, bytes_in, within};
use crate::quota::{BLOCK_BYTES, Extents, blocks_of};
use crate::volume::{InodeId, allocated_extents};

const ZEROS: [u8; BLOCK_BYTES as usize] = [0; BLOCK_BYTES as usize];

/// The durable content of each changed file. An absent file has no unsynced data.
#[derive(Debug, Default)]
pub(crate) struct Files {
    unsynced: Mutex<HashMap<InodeId, Unsynced>>,
    /// Blocks that a failed sync marked clean. The next sync does not write them.
    marked_clean: Mutex<HashMap<InodeId, Unsynced>>,
}

/// A file as of its last sync.
#[derive(Debug)]
pub(crate) struct Unsynced {
    pub(super) file: Pin,
    pub(super) size: u64,
    pub(super) allocated: Extents,
    /// The last synced content of each allocated block that has changed since, by block number. If a saved block is
    /// shorter than a full block, the rest is zeros.
    pub(super) blocks: BTreeMap<u64, Vec<u8>>,
    /// The blocks written since the last sync. `boundaries` holds the block numbers at which each write began or
    /// ended.
    written: Extents,
    boundaries: BTreeSet<u64>,
    /// The file's minimum length since the sync.
    pub(super) min_size: u64,
    /// The length that ext4's next journal commit makes durable even if no data is written (`i_disksize`).
    pub(super) journalled_size: u64,
    /// The blocks that a write has added. ext4 allocates them only at their writeback.
    delayed: Extents,
    was_emptied: bool,
    /// Whether the file was truncated to zero, given delayed blocks and closed. ext4 then writes its data with the
    /// next journal commit.
    pub(super) is_flushed: bool,
}

impl Files {
    /// Saves the durable content of `bytes` before a write or resize. `extents` is the file's allocation.
    pub(crate) fn change(
        &self,
        id: InodeId,
        extents: &Extents,
        bytes: Range<u64>,
        open: impl FnOnce() -> Result<OwnedFd, Errno>,
    ) -> Result<(), Errno> {
        let mut all = self.unsynced.lock();
        let unsynced = match all.entry(id) {
            hash_map::Entry::Occupied(known) => known.into_mut(),
            hash_map::Entry::Vacant(unknown) => unknown.insert(Unsynced::new(open()?, extents)?),
        };
        unsynced.is_flushed = false;
        unsynced.note_write(&bytes);

        let end = bytes.end.min(unsynced.size.next_multiple_of(BLOCK_BYTES));
        if end <= bytes.start {
            return Ok(());
        }

        let mut marked_clean = self.marked_clean.lock();
        let mut marked_clean = marked_clean.get_mut(&id);
        let file = unsynced.file.file()?;
        for block in within(&unsynced.allocated, blocks_of(bytes.start, end - bytes.start)).flatten() {
            if let Some(data) = marked_clean.as_mut().and_then(|file| file.blocks.remove(&block)) {
                // A failed sync had marked this block clean. Rewriting it makes it dirty again, so track it as
                // unsynced, which lets the next sync make it durable.
                unsynced.blocks.insert(block, data);
            } else if let Entry::Vacant(unknown) = unsynced.blocks.entry(block) {
                let mut data = vec![0; bytes_in(block, unsynced.size)];
                pread(&file, &mut data, block * BLOCK_BYTES)?;
                // Store an all-zero block as an empty `Vec`, so that preallocated space takes no memory.
                unknown.insert(if ZEROS.starts_with(&data) { Vec::new() } else { data });
            }
        }
        Ok(())
    }

    /// Records a write that is about to be made. Must follow [`change`](Self::change).
    pub(crate) fn write(&self, id: InodeId, extents: &Extents, bytes: Range<u64>) -> Result<(), Errno> {
        let mut all = self.unsynced.lock();
        let Some(unsynced) = all.get_mut(&id) else { return Ok(()) };
        let blocks = blocks_of(bytes.start, bytes.end - bytes.start);
        for run in extents.missing(blocks.clone()) {
            unsynced.delayed.insert(run);
        }

        // ext4 journals the length at once for the part of an append that lies in a block with data on the disk. A
        // block of zeros is taken for one that was only preallocated.
        let last = unsynced.min_size / BLOCK_BYTES;
        let end = bytes.end.min(unsynced.min_size.next_multiple_of(BLOCK_BYTES));
        let has_data = unsynced.blocks.get(&last).is_some_and(|data| !data.is_empty());
        if blocks.contains(&last) && has_data && end > unsynced.journalled_size {
            let size = fstat(unsynced.file.get()?)?.st_size.unsigned_abs();
            if end > size {
                unsynced.journalled_size = end;
            }
        }
        Ok(())
    }

    /// Records the file's new length. Must follow [`change`](Self::change).
    pub(crate) fn resize(&self, id: InodeId, size: u64) {
        if let Some(unsynced) = self.unsynced.lock().get_mut(&id) {
            unsynced.min_size = unsynced.min_size.min(size);
            unsynced.journalled_size = size;
            unsynced.delayed.remove(size.div_ceil(BLOCK_BYTES)..u64::MAX);
            unsynced.was_emptied |= size == 0;
        }
    }

    /// Records that `fallocate` has made the file at least `size` long. Must follow [`change`](Self::change).
    pub(crate) fn extend(&self, id: InodeId, size: u64) {
        if let Some(unsynced) = self.unsynced.lock().get_mut(&id) {
            unsynced.journalled_size = unsynced.journalled_size.max(size);
        }
    }

    pub(super) fn has_delayed_blocks(&self, id: InodeId) -> bool {
        self.unsynced.lock().get(&id).is_some_and(|unsynced| unsynced.delayed.blocks() > 0)
    }

    pub(super) fn close(&self, id: InodeId) {
        if let Some(unsynced) = self.unsynced.lock().get_mut(&id) {
            unsynced.is_flushed = unsynced.was_emptied && unsynced.delayed.blocks() > 0;
        }
    }

    /// Simulates an ext4 journal commit. It makes all journalled lengths durable, as well as the data of each file
    /// that `is_flushed`.
    pub(super) fn commit(&self) {
        let mut all = self.unsynced.lock();
        all.retain(|_, unsynced| !unsynced.is_flushed);
        for unsynced in all.values_mut() {
            unsynced.commit_truncation();
            unsynced.raise_size(unsynced.journalled_size);
        }
    }

    /// Makes the blocks that overlap the range `bytes` durable. Returns whether that changed the file's durable
    /// length.
    pub(super) fn sync_range(&self, id: InodeId, bytes: Range<u64>) -> Result<bool, Errno> {
        let mut all = self.unsynced.lock();
        let Some(unsynced) = all.get_mut(&id) else { return Ok(false) };
        let size = fstat(unsynced.file.get()?)?.st_size.unsigned_abs();
        let durable_size = unsynced.size;
        let is_truncated = unsynced.min_size < durable_size;

        unsynced.sync_range(bytes.start.min(size)..bytes.end.min(size), size);
        let is_resized = is_truncated || unsynced.size != durable_size;
        if unsynced.size == size && unsynced.written.blocks() == 0 {
            all.remove(&id);
        }
        Ok(is_resized)
    }

    /// Marks all file data durable, except for the blocks that a failed sync lost.
    pub(super) fn sync_all(&self) {
        self.unsynced.lock().clear();
    }

    pub(super) fn clear(&self) {
        self.sync_all();
        self.marked_clean.lock().clear();
    }

    /// Overwrites `data`, which was read at `offset`, with the file's last synced content. Bytes that did not exist
    /// at the last sync become zeros.
    pub(crate) fn overlay(&self, id: InodeId, offset: u64, data: &mut [u8]) {
        let all = self.unsynced.lock();
        let Some(Unsynced { size, blocks, allocated, .. }) = all.get(&id) else { return };
        for (place, byte) in (offset..).zip(data) {
            if place >= *size || !allocated.contains(place / BLOCK_BYTES) {
                *byte = 0;
            } else if let Some(block) = blocks.get(&(place / BLOCK_BYTES)) {
                let index = usize::try_from(place % BLOCK_BYTES).unwrap_or(usize::MAX);
                *byte = block.get(index).copied().unwrap_or(0);
            }
        }
    }

    pub(super) fn take_all(&self) -> Vec<Unsynced> {
        self.unsynced.lock().drain().map(|(_, unsynced)| unsynced).collect()
    }

    /// Removes a file's saved content at the start of a sync.
    pub(super) fn take(&self, id: InodeId) -> Option<Unsynced> {
        self.unsynced.lock().remove(&id)
    }

    /// Marks a file's changes as unsynced again after a failed sync. `unsynced` is what [`take`](Self::take) removed
    /// when the sync began. Changes made during the sync are merged into it.
    pub(super) fn put_back(&self, id: InodeId, unsynced: Option<Unsynced>) {
        let Some(mut older) = unsynced else { return };
        let mut all = self.unsynced.lock();
        if let Some(newer) = all.remove(&id) {
            older.min_size = older.min_size.min(newer.min_size);
            older.journalled_size = newer.journalled_size;
            older.boundaries.extend(newer.boundaries);
            for run in newer.delayed.runs() {
                older.delayed.insert(run.clone());
            }
            for run in newer.written.runs() {
                older.written.insert(run.clone());
            }
            for (block, data) in newer.blocks {
                older.blocks.entry(block).or_insert(data);
            }
        }
        all.insert(id, older);
    }

    /// Marks a file's unsynced blocks clean without making them durable, as Linux does when `fsync` fails.
    pub(crate) fn mark_clean(&self, id: InodeId) -> Result<(), Errno> {
        let Some(mut lost) = self.take(id) else { return Ok(()) };
        let file = lost.file.file()?;
        let extents = allocated_extents(&file)?;
        let end = fstat(&file)?.st_size.unsigned_abs().div_ceil(BLOCK_BYTES);
        let appended = lost.size.div_ceil(BLOCK_BYTES);
        // The failed sync loses only the data: the file's new length and allocation count as durable. Save zeros as
        // the durable content of each newly allocated block, so that it reads as zeros after a power loss.
        lost.blocks.retain(|block, _| extents.contains(*block));
        let filled = within(&extents, 0..appended).flat_map(|run| lost.allocated.missing(run));
        for block in filled.chain(within(&extents, appended..end)).flatten() {
            lost.blocks.entry(block).or_default();
        }
        let mut all = self.marked_clean.lock();
        let older = all.remove(&id).into_iter().flat_map(|older| older.blocks);
        lost.blocks.extend(older);
        all.insert(id, lost);
        Ok(())
    }

    /// Discards a file's unsynced data.
    pub(crate) fn drop_unsynced(&self, id: InodeId) -> Result<(), Errno> {
        let Some(unsynced) = self.take(id) else { return Ok(()) };
        let mut undo = Undo::new(unsynced.file.file()?)?;
        undo.lose(&unsynced, Fate::LOST)?;
        undo.apply()
    }

    /// Drops the files that the predicate rejects, and returns the number that remain.
    pub(super) fn retain(&self, is_live: impl Fn(InodeId) -> bool) -> usize {
        let mut all = self.unsynced.lock();
        all.retain(|id, _| is_live(*id));
        self.marked_clean.lock().retain(|id, _| is_live(*id));
        all.len()
    }

    pub(crate) fn contains(&self, id: InodeId) -> bool {
        self.unsynced.lock().contains_key(&id)
    }

    pub(super) fn len(&self) -> usize {
        self.unsynced.lock().len()
    }

    /// Calls `each` for every changed file, with an [`Undo`] that reverts the unsynced changes that `fate` marks
    /// as lost.
    pub(super) fn undo(
        &self,
        fate: impl Fn(&OwnedFd) -> Fate<'static>,
        mut each: impl FnMut(InodeId, &OwnedFd, &Undo<'_>) -> Result<(), Errno>,
    ) -> Result<(), Errno> {
        let unsynced = self.unsynced.lock();
        let marked_clean = self.marked_clean.lock();
        let only_marked_clean = marked_clean.iter().filter(|(id, _)| !unsynced.contains_key(id));
        for (id, Unsynced { file, .. }) in unsynced.iter().chain(only_marked_clean) {
            let file = file.file()?;
            let mut undo = Undo::new(file.clone())?;
            if let Some(marked_clean) = marked_clean.get(id) {
                undo.lose_blocks(&marked_clean.blocks);
            }
            if let Some(unsynced) = unsynced.get(id) {
                undo.lose(unsynced, fate(&file))?;
            }
            each(*id, &file, &undo)?;
        }
        Ok(())
    }
}

impl Unsynced {
    fn new(file: OwnedFd, extents: &Extents) -> Result<Self, Errno> {
        let size = fstat(&file)?.st_size.unsigned_abs();
        Ok(Self {
            file: Pin::new(Arc::new(file)),
            size,
            allocated: extents.clone(),
            blocks: BTreeMap::new(),
            written: Extents::default(),
            boundaries: BTreeSet::new(),
            min_size: size,
            journalled_size: size,
            delayed: Extents::default(),
            was_emptied: false,
            is_flushed: false,
        })
    }

    fn note_write(&mut self, bytes: &Range<u64>) {
        // An end of `u64::MAX` stands for a truncation. Treat it as a write from the new length up to the last synced
        // length.
        let end = if bytes.end == u64::MAX { self.size } else { bytes.end };
        if bytes.start < end {
            let blocks = blocks_of(bytes.start, end - bytes.start);
            self.boundaries.extend([blocks.start, blocks.end]);
            self.written.insert(blocks);
        }
    }

    fn commit_truncation(&mut self) {
        let size = self.min_size;
        if size < self.size {
            self.size = size;
            self.allocated.remove(size.div_ceil(BLOCK_BYTES)..u64::MAX);
            self.blocks.retain(|block, data| {
                data.truncate(bytes_in(*block, size));
                block * BLOCK_BYTES < size
            });
        }
    }

    /// Makes the range `bytes` durable in a file of length `size`. The length also becomes durable, unless
    /// unsynced data was appended after the range.
    fn sync_range(&mut self, bytes: Range<u64>, size: u64) {
        self.commit_truncation();
        self.written.remove(size.div_ceil(BLOCK_BYTES)..u64::MAX);

        let blocks = blocks_of(bytes.start, bytes.end - bytes.start);
        for run in within(&self.written, blocks.clone()) {
            self.allocated.insert(run);
        }
        self.written.remove(blocks.clone());
        self.delayed.remove(blocks.clone());
        self.boundaries.extend([blocks.start, blocks.end]);
        self.blocks.extract_if(blocks, |_, _| true).for_each(drop);

        let needed = self.size.max(bytes.end);
        let has_unsynced_tail = within(&self.written, needed / BLOCK_BYTES..u64::MAX).next().is_some();
        self.raise_size(if has_unsynced_tail { needed } else { size });
    }

    /// Makes a length durable that is at least the durable one.
    fn raise_size(&mut self, durable_size: u64) {
        // The durable length may have grown over preallocated blocks that still have unsynced writes. No old content
        // was saved for them, because they lay past the durable end of the file. Save zeros now, so that a power loss
        // can undo those writes.
        let covered = self.size.div_ceil(BLOCK_BYTES)..durable_size.div_ceil(BLOCK_BYTES);
        for block in within(&self.written, covered).flatten().filter(|block| self.allocated.contains(*block))
        {
            self.blocks.entry(block).or_default();
        }
        self.size = durable_size;
        self.min_size = durable_size;
        self.journalled_size = self.journalled_size.max(durable_size);
    }

    /// The changed blocks in ascending order, divided wherever a write began or ended.
    pub(super) fn writes(&self) -> impl Iterator<Item = Range<u64>> {
        let ranges = self.boundaries.iter().zip(self.boundaries.iter().skip(1));
        ranges.map(|(start, end)| *start..*end).filter(|blocks| self.written.contains(blocks.start))
    }

    /// Whether the length has changed since the sync.
    pub(super) fn is_resized(&self) -> bool {
        let size = self.file.get().and_then(fstat).map(|stat| stat.st_size.unsigned_abs());
        self.min_size < self.size || size != Ok(self.size)
    }
}
