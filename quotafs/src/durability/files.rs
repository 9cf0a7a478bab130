//! The durable content of files that have changed since.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap, hash_map};
use std::ops::Range;
use std::os::fd::OwnedFd;

use parking_lot::Mutex;
use rustix::fs::{fstat, ftruncate};
use rustix::io::{Errno, pread, pwrite};

use super::Fate;
use crate::quota::{BLOCK_BYTES, blocks_of};
use crate::volume::InodeId;

/// By inode, what is durable of it. A file that is not in here is durable as it is.
#[derive(Debug, Default)]
pub(crate) struct Files {
    unsynced: Mutex<HashMap<InodeId, Unsynced>>,
    /// Blocks that a failed sync marked clean. The next sync does not write them.
    written_off: Mutex<HashMap<InodeId, Unsynced>>,
}

#[derive(Debug)]
pub(crate) struct Unsynced {
    /// Open for reading and writing, so that it can be put back though the file has no name.
    pub(crate) file: OwnedFd,
    size: u64,
    blocks: BTreeMap<u64, Vec<u8>>,
}

impl Files {
    /// Bytes of a file are about to change, or its length.
    pub(crate) fn change(
        &self,
        id: InodeId,
        bytes: Range<u64>,
        open: impl FnOnce() -> Result<OwnedFd, Errno>,
    ) -> Result<(), Errno> {
        let mut all = self.unsynced.lock();
        let unsynced = match all.entry(id) {
            hash_map::Entry::Occupied(known) => known.into_mut(),
            hash_map::Entry::Vacant(unknown) => {
                let file = open()?;
                let size = fstat(&file)?.st_size.unsigned_abs();
                unknown.insert(Unsynced { file, size, blocks: BTreeMap::new() })
            }
        };
        let end = bytes.end.min(unsynced.size);
        for block in blocks_of(bytes.start, end.saturating_sub(bytes.start)) {
            if let Some(data) =
                self.written_off.lock().get_mut(&id).and_then(|file| file.blocks.remove(&block))
            {
                // It is rewritten, so that a sync can make it durable after all.
                unsynced.blocks.insert(block, data);
            } else if let Entry::Vacant(unknown) = unsynced.blocks.entry(block) {
                let mut data = vec![0; BLOCK_BYTES as usize];
                let length = pread(&unsynced.file, &mut data, block * BLOCK_BYTES)?;
                data.truncate(length);
                unknown.insert(data);
            }
        }
        Ok(())
    }

    /// A file is durable as it is.
    pub(crate) fn sync(&self, id: InodeId) {
        drop(self.take(id));
    }

    /// Put what is durable over what was read at `offset`, and zeros where there was no file yet.
    pub(crate) fn overlay(&self, id: InodeId, offset: u64, data: &mut [u8]) {
        let all = self.unsynced.lock();
        let Some(Unsynced { size, blocks, .. }) = all.get(&id) else { return };
        for (place, byte) in (offset..).zip(data) {
            if place >= *size {
                *byte = 0;
            } else if let Some(block) = blocks.get(&(place / BLOCK_BYTES)) {
                let index = usize::try_from(place % BLOCK_BYTES).unwrap_or(usize::MAX);
                *byte = block.get(index).copied().unwrap_or(0);
            }
        }
    }

    /// A file is being synced.
    pub(crate) fn take(&self, id: InodeId) -> Option<Unsynced> {
        self.unsynced.lock().remove(&id)
    }

    /// That failed: what was durable before still is.
    pub(crate) fn put_back(&self, id: InodeId, unsynced: Option<Unsynced>) {
        let Some(mut older) = unsynced else { return };
        let mut all = self.unsynced.lock();
        if let Some(newer) = all.remove(&id) {
            for (block, data) in newer.blocks {
                older.blocks.entry(block).or_insert(data);
            }
        }
        all.insert(id, older);
    }

    /// Unsynced data of a file passes for durable from now on.
    pub(crate) fn write_off(&self, id: InodeId) -> Result<(), Errno> {
        let Some(mut lost) = self.take(id) else { return Ok(()) };
        let size = fstat(&lost.file)?.st_size.unsigned_abs();
        // Appended data is durable as a length, filled with zeros.
        for block in blocks_of(lost.size, size.saturating_sub(lost.size)) {
            let length = (size - block * BLOCK_BYTES).min(BLOCK_BYTES);
            lost.blocks.entry(block).or_default().resize(usize::try_from(length).unwrap_or(0), 0);
        }
        lost.size = size;
        let mut all = self.written_off.lock();
        let older = all.remove(&id).into_iter().flat_map(|older| older.blocks);
        lost.blocks.extend(older);
        all.insert(id, lost);
        Ok(())
    }

    /// Unsynced data of a file is gone.
    pub(crate) fn drop_unsynced(&self, id: InodeId) -> Result<(), Errno> {
        self.take(id).map_or(Ok(()), |unsynced| unsynced.restore(Fate::Lost))
    }

    /// Every file with unsynced data, and how many bytes of it.
    pub(crate) fn lost(&self, mut each: impl FnMut(&OwnedFd, u64)) {
        for unsynced in self.unsynced.lock().values() {
            let now = fstat(&unsynced.file).map_or(0, |stat| stat.st_size.unsigned_abs());
            let overwritten: u64 = unsynced.blocks.values().map(|data| data.len() as u64).sum();
            each(&unsynced.file, overwritten + now.saturating_sub(unsynced.size));
        }
    }

    /// Forget the files that are not `left`; answers how many are.
    pub(crate) fn retain(&self, is_left: impl Fn(InodeId) -> bool) -> usize {
        let mut all = self.unsynced.lock();
        all.retain(|id, _| is_left(*id));
        self.written_off.lock().retain(|id, _| is_left(*id));
        all.len()
    }

    pub(crate) fn len(&self) -> usize {
        self.unsynced.lock().len()
    }

    /// All files are as they were when they were last synced, but for what survives.
    pub(crate) fn restore(&self, fate: impl Fn(&OwnedFd) -> Fate) -> Result<(), Errno> {
        for file in std::mem::take(&mut *self.written_off.lock()).into_values() {
            let size = fstat(&file.file)?.st_size.unsigned_abs();
            for (block, data) in &file.blocks {
                let left = usize::try_from(size.saturating_sub(block * BLOCK_BYTES)).unwrap_or(usize::MAX);
                write_all(&file.file, data.get(..left).unwrap_or(data), block * BLOCK_BYTES)?;
            }
        }
        let unsynced = std::mem::take(&mut *self.unsynced.lock());
        unsynced.into_values().try_for_each(|unsynced| unsynced.restore(fate(&unsynced.file)))
    }
}

impl Unsynced {
    fn restore(&self, fate: Fate) -> Result<(), Errno> {
        let now = fstat(&self.file)?.st_size.unsigned_abs();
        let size = if fate.keeps_inode() { now } else { self.size };
        for (block, data) in self.blocks.iter().filter(|(block, _)| !fate.keeps(**block)) {
            let start = block * BLOCK_BYTES;
            let left = usize::try_from(size.saturating_sub(start)).unwrap_or(usize::MAX);
            write_all(&self.file, data.get(..left).unwrap_or(data), start)?;
        }
        if size <= self.size {
            return if now == size { Ok(()) } else { ftruncate(&self.file, size) };
        }
        for block in blocks_of(self.size, size - self.size).filter(|block| !fate.keeps(*block)) {
            let start = self.size.max(block * BLOCK_BYTES);
            let end = size.min((block + 1) * BLOCK_BYTES);
            write_all(&self.file, &vec![0; usize::try_from(end - start).unwrap_or(0)], start)?;
        }
        Ok(())
    }
}

fn write_all(file: &OwnedFd, mut data: &[u8], mut offset: u64) -> Result<(), Errno> {
    while !data.is_empty() {
        let written = pwrite(file, data, offset)?;
        data = data.get(written..).unwrap_or_default();
        offset += written as u64;
    }
    Ok(())
}
