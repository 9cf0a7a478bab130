//! The durable content of files that have changed since.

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

/// By inode, what is durable of it. A file that is not in here is durable as it is.
#[derive(Debug, Default)]
pub(crate) struct Files {
    unsynced: Mutex<HashMap<InodeId, Unsynced>>,
    /// Blocks that a failed sync marked clean. The next sync does not write them.
    written_off: Mutex<HashMap<InodeId, Unsynced>>,
}

/// A file as of its last sync.
#[derive(Debug)]
pub(crate) struct Unsynced {
    pub(super) file: Pin,
    pub(super) size: u64,
    pub(super) allocated: Extents,
    /// The allocated blocks that have changed. Each continues with zeros.
    pub(super) blocks: BTreeMap<u64, Vec<u8>>,
    /// The blocks that have changed, and the blocks at which a change began or ended.
    written: Extents,
    boundaries: BTreeSet<u64>,
    /// The least length since the sync.
    pub(super) shortest: u64,
    was_emptied: bool,
    /// It was emptied, rewritten and closed, so ext4 writes its data with the next commit.
    pub(super) is_flushed: bool,
}

impl Files {
    /// Bytes of a file with these extents are about to change, or its length.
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
        let mut written_off = self.written_off.lock();
        let mut written_off = written_off.get_mut(&id);
        let file = unsynced.file.file()?;
        for block in within(&unsynced.allocated, blocks_of(bytes.start, end - bytes.start)).flatten() {
            if let Some(data) = written_off.as_mut().and_then(|file| file.blocks.remove(&block)) {
                // It is rewritten, so that a sync can make it durable after all.
                unsynced.blocks.insert(block, data);
            } else if let Entry::Vacant(unknown) = unsynced.blocks.entry(block) {
                let mut data = vec![0; bytes_in(block, unsynced.size)];
                pread(&file, &mut data, block * BLOCK_BYTES)?;
                // Preallocated space takes no memory.
                unknown.insert(if ZEROS.starts_with(&data) { Vec::new() } else { data });
            }
        }
        Ok(())
    }

    /// The change just announced sets the file's length.
    pub(crate) fn resize(&self, id: InodeId, size: u64) {
        if let Some(unsynced) = self.unsynced.lock().get_mut(&id) {
            unsynced.shortest = unsynced.shortest.min(size);
            unsynced.was_emptied |= size == 0;
        }
    }

    pub(super) fn close(&self, id: InodeId) {
        if let Some(unsynced) = self.unsynced.lock().get_mut(&id) {
            unsynced.is_flushed = unsynced.was_emptied;
        }
    }

    /// A journal commit makes truncations durable, and the data of flushed files.
    pub(super) fn commit(&self) {
        let mut all = self.unsynced.lock();
        all.retain(|_, unsynced| !unsynced.is_flushed);
        all.values_mut().for_each(Unsynced::commit_truncation);
    }

    /// Makes the blocks with these bytes durable. Returns whether that changed the durable length.
    pub(super) fn sync_range(&self, id: InodeId, bytes: Range<u64>) -> Result<bool, Errno> {
        let mut all = self.unsynced.lock();
        let Some(unsynced) = all.get_mut(&id) else { return Ok(false) };
        let size = fstat(unsynced.file.get()?)?.st_size.unsigned_abs();
        let durable_size = unsynced.size;
        let is_truncated = unsynced.shortest < durable_size;

        unsynced.sync_range(bytes.start.min(size)..bytes.end.min(size), size);
        let is_resized = is_truncated || unsynced.size != durable_size;
        if unsynced.size == size && unsynced.written.blocks() == 0 {
            all.remove(&id);
        }
        Ok(is_resized)
    }

    /// All files are durable as they are, except for the blocks that a failed sync lost.
    pub(super) fn sync_all(&self) {
        self.unsynced.lock().clear();
    }

    pub(super) fn clear(&self) {
        self.sync_all();
        self.written_off.lock().clear();
    }

    /// Put what is durable over what was read at `offset`, and zeros where there was no data yet.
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

    /// A file is being synced.
    pub(super) fn take(&self, id: InodeId) -> Option<Unsynced> {
        self.unsynced.lock().remove(&id)
    }

    /// That failed: what was durable before still is.
    pub(super) fn put_back(&self, id: InodeId, unsynced: Option<Unsynced>) {
        let Some(mut older) = unsynced else { return };
        let mut all = self.unsynced.lock();
        if let Some(newer) = all.remove(&id) {
            older.shortest = older.shortest.min(newer.shortest);
            older.boundaries.extend(newer.boundaries);
            for run in newer.written.runs() {
                older.written.insert(run.clone());
            }
            for (block, data) in newer.blocks {
                older.blocks.entry(block).or_insert(data);
            }
        }
        all.insert(id, older);
    }

    /// Unsynced data of a file passes for durable from now on.
    pub(crate) fn write_off(&self, id: InodeId) -> Result<(), Errno> {
        let Some(mut lost) = self.take(id) else { return Ok(()) };
        let file = lost.file.file()?;
        let extents = allocated_extents(&file)?;
        let end = fstat(&file)?.st_size.unsigned_abs().div_ceil(BLOCK_BYTES);
        let appended = lost.size.div_ceil(BLOCK_BYTES);
        // The length and the allocation are durable, and new blocks hold zeros.
        lost.blocks.retain(|block, _| extents.contains(*block));
        let filled = within(&extents, 0..appended).flat_map(|run| lost.allocated.missing(run));
        for block in filled.chain(within(&extents, appended..end)).flatten() {
            lost.blocks.entry(block).or_default();
        }
        let mut all = self.written_off.lock();
        let older = all.remove(&id).into_iter().flat_map(|older| older.blocks);
        lost.blocks.extend(older);
        all.insert(id, lost);
        Ok(())
    }

    /// Unsynced data of a file is gone.
    pub(crate) fn drop_unsynced(&self, id: InodeId) -> Result<(), Errno> {
        let Some(unsynced) = self.take(id) else { return Ok(()) };
        let mut undo = Undo::new(unsynced.file.file()?)?;
        undo.lose(&unsynced, Fate::LOST)?;
        undo.apply()
    }

    /// Forget the files that are not `left`; answers how many are.
    pub(super) fn retain(&self, is_left: impl Fn(InodeId) -> bool) -> usize {
        let mut all = self.unsynced.lock();
        all.retain(|id, _| is_left(*id));
        self.written_off.lock().retain(|id, _| is_left(*id));
        all.len()
    }

    pub(crate) fn contains(&self, id: InodeId) -> bool {
        self.unsynced.lock().contains_key(&id)
    }

    pub(super) fn len(&self) -> usize {
        self.unsynced.lock().len()
    }

    /// Visit every changed file with the undo for its fate.
    pub(super) fn undo(
        &self,
        fate: impl Fn(&OwnedFd) -> Fate<'static>,
        mut each: impl FnMut(InodeId, &OwnedFd, &Undo<'_>) -> Result<(), Errno>,
    ) -> Result<(), Errno> {
        let unsynced = self.unsynced.lock();
        let written_off = self.written_off.lock();
        let only_written_off = written_off.iter().filter(|(id, _)| !unsynced.contains_key(id));
        for (id, Unsynced { file, .. }) in unsynced.iter().chain(only_written_off) {
            let file = file.file()?;
            let mut undo = Undo::new(file.clone())?;
            if let Some(written_off) = written_off.get(id) {
                undo.lose_blocks(&written_off.blocks);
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
            shortest: size,
            was_emptied: false,
            is_flushed: false,
        })
    }

    fn note_write(&mut self, bytes: &Range<u64>) {
        // A truncation changes the durable bytes behind it.
        let end = if bytes.end == u64::MAX { self.size } else { bytes.end };
        if bytes.start < end {
            let blocks = blocks_of(bytes.start, end - bytes.start);
            self.boundaries.extend([blocks.start, blocks.end]);
            self.written.insert(blocks);
        }
    }

    fn commit_truncation(&mut self) {
        let size = self.shortest;
        if size < self.size {
            self.size = size;
            self.allocated.remove(size.div_ceil(BLOCK_BYTES)..u64::MAX);
            self.blocks.retain(|block, data| {
                data.truncate(bytes_in(*block, size));
                block * BLOCK_BYTES < size
            });
        }
    }

    /// Makes `bytes` durable in a file of `size`. The length becomes durable too, unless unsynced data was appended
    /// behind them.
    fn sync_range(&mut self, bytes: Range<u64>, size: u64) {
        self.commit_truncation();
        self.written.remove(size.div_ceil(BLOCK_BYTES)..u64::MAX);

        let blocks = blocks_of(bytes.start, bytes.end - bytes.start);
        for run in within(&self.written, blocks.clone()) {
            self.allocated.insert(run);
        }
        self.written.remove(blocks.clone());
        self.boundaries.extend([blocks.start, blocks.end]);
        self.blocks.extract_if(blocks, |_, _| true).for_each(drop);

        let needed = self.size.max(bytes.end);
        let has_unsynced_tail = within(&self.written, needed / BLOCK_BYTES..u64::MAX).next().is_some();
        let durable_size = if has_unsynced_tail { needed } else { size };
        // Preallocated blocks that the length now covers read as zeros if their writes are lost.
        let covered = self.size.div_ceil(BLOCK_BYTES)..durable_size.div_ceil(BLOCK_BYTES);
        for block in within(&self.written, covered).flatten().filter(|block| self.allocated.contains(*block))
        {
            self.blocks.entry(block).or_default();
        }
        self.size = durable_size;
        self.shortest = durable_size;
    }

    /// The changed blocks in ascending order, divided wherever a write began or ended.
    pub(super) fn writes(&self) -> impl Iterator<Item = Range<u64>> {
        let ranges = self.boundaries.iter().zip(self.boundaries.iter().skip(1));
        ranges.map(|(start, end)| *start..*end).filter(|blocks| self.written.contains(blocks.start))
    }

    /// Whether the length has changed since the sync.
    pub(super) fn is_resized(&self) -> bool {
        let size = self.file.get().and_then(fstat).map(|stat| stat.st_size.unsigned_abs());
        self.shortest < self.size || size != Ok(self.size)
    }
}
