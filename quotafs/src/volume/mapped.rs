//! Keeps the space for data that was stored through a shared mapping.
//!
//! A local filesystem allocates a block at the first store to its page. FUSE reports no store, only the writeback, and
//! by then another file may have taken the space. But a store to a hole needs the hole in the page cache, and the
//! kernel reads it from the volume first. So the volume remembers the holes that it has given to the page cache. Before
//! a call or a new limit can leave too little space for them, it has the kernel evict them, which writes the dirty ones.
//! It does the same before it gives out more holes than there is space for, so that earlier stores get the space.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use foldhash::HashMap;
use parking_lot::Mutex;

use super::{InodeId, Volume, WaitingReads};
use crate::quota::{BLOCK_BYTES, Extents, blocks_of};

/// The space that concurrent calls may take between the decision about one call and its effect.
const MARGIN_BLOCKS: u64 = (8 << 20) / BLOCK_BYTES;

/// The number of reads of holes that evict nothing after one that did. An instruction can need two pages at once, and
/// would never complete if the read of each, or its readahead, evicted the other.
const READS_BETWEEN_EVICTIONS: u64 = 4;

/// Makes the kernel write back and evict these blocks, in this order.
type Evict = dyn Fn(Vec<(InodeId, Range<u64>)>, Arc<WaitingReads>) + Send + Sync;

/// The cached blocks whose writeback would need space.
#[derive(Default)]
pub(super) struct Mapped {
    files: Mutex<HashMap<InodeId, File>>,
    /// The number of blocks in `files`, which a write reads without the lock.
    blocks: AtomicU64,
    last_age: AtomicU64,
    /// How many of [`READS_BETWEEN_EVICTIONS`] are left. It stays locked while a read is admitted.
    exempt_reads: Mutex<u64>,
    waiting: Arc<WaitingReads>,
    evict: OnceLock<Box<Evict>>,
}

#[derive(Default)]
struct File {
    /// Orders the files by their first cached block. An earlier file gets its space first.
    age: u64,
    cached: Extents,
    /// The blocks that are being evicted. They still count, so that a concurrent write waits for them too.
    leaving: Extents,
    /// The blocks that did not fit when they were cached. Some reads cannot wait for an eviction, so these are written last.
    excess: Extents,
    evictions: usize,
}

impl File {
    fn blocks(&self) -> u64 {
        self.cached.blocks() + self.leaving.blocks()
    }
}

impl fmt::Debug for Mapped {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Mapped").field("blocks", &self.blocks).finish_non_exhaustive()
    }
}

impl Mapped {
    /// Changes a file's entry and the total. An entry is removed when it is empty and no eviction refers to it.
    fn change<T>(&self, id: InodeId, change: impl FnOnce(&mut File) -> T) -> T {
        let mut files = self.files.lock();
        let new = || File { age: self.last_age.fetch_add(1, Ordering::Relaxed), ..File::default() };
        let file = files.entry(id).or_insert_with(new);
        let before = file.blocks();
        let result = change(file);
        let total = self.blocks.load(Ordering::Relaxed) - before + file.blocks();
        self.blocks.store(total, Ordering::Release);
        if file.blocks() == 0 && file.evictions == 0 {
            files.remove(&id);
        }
        result
    }

    pub(super) fn clear(&self) {
        for id in self.older_than(u64::MAX) {
            self.change(id, |file| file.cached = Extents::default());
        }
    }

    /// The files below this age, oldest first.
    fn older_than(&self, age: u64) -> Vec<InodeId> {
        let files = self.files.lock();
        let mut older: Vec<_> = files.iter().filter(|(_, file)| file.age < age).collect();
        older.sort_by_key(|(_, file)| file.age);
        older.into_iter().map(|(id, _)| *id).collect()
    }
}

impl Volume {
    /// Sets how the volume has pages evicted from the kernel's cache.
    pub(crate) fn evict_with(
        &self,
        evict: impl Fn(Vec<(InodeId, Range<u64>)>, Arc<WaitingReads>) + Send + Sync + 'static,
    ) {
        // `set` cannot fail: a volume is mounted only once.
        let _ = self.mapped.evict.set(Box::new(evict));
    }

    /// The blocks of this range that a write would have to allocate.
    pub(crate) fn blocks_to_allocate(&self, id: InodeId, blocks: Range<u64>) -> Vec<Range<u64>> {
        match self.inode(id) {
            Ok(_) if self.copies_on_write => vec![blocks],
            Ok(inode) => inode.account.charge.read().extents.missing(blocks).collect(),
            Err(_) => Vec::new(),
        }
    }

    /// Records that the page cache holds this range after a write. That matters only if an overwrite needs space.
    pub(crate) fn note_cached_write(&self, id: InodeId, offset: u64, length: u64) {
        if self.copies_on_write {
            self.note_cached(id, offset, length);
        }
    }

    /// Records that the page cache holds this range.
    pub(crate) fn note_cached(&self, id: InodeId, offset: u64, length: u64) {
        for blocks in self.blocks_to_allocate(id, blocks_of(offset, length)) {
            let free = self.free_blocks_for(id).unwrap_or(u64::MAX);
            self.mapped.change(id, |file| {
                let added = file.cached.insert(blocks.clone());
                if added > 0 && self.mapped.blocks.load(Ordering::Relaxed) + added > free {
                    file.excess.insert(blocks);
                }
            });
        }
    }

    /// Forgets a file's cached blocks if the kernel has forgotten the file.
    pub(super) fn forget_mapped(&self, id: InodeId) {
        if self.mapped.blocks.load(Ordering::Acquire) > 0 && self.inode(id).is_err() {
            self.mapped.change(id, |file| file.cached = Extents::default());
        }
    }

    /// The files that must be written back before this range of `id` is allocated. `is_writeback` says that the data
    /// comes from a mapping itself, and so waits only for the files that were cached earlier.
    pub(crate) fn mapped_files_at_risk(
        &self,
        id: InodeId,
        blocks: Range<u64>,
        is_writeback: bool,
    ) -> Vec<InodeId> {
        let cached = self.mapped.blocks.load(Ordering::Acquire);
        if cached == 0 {
            return Vec::new();
        }
        let wanted = self.count_to_allocate(id, blocks);
        let Some(free) = self.free_blocks_for(id) else { return Vec::new() };
        // On a disk that is full already, a writeback would only lose data for which space may come back.
        let is_full = free == 0 && !self.is_settling();
        if wanted == 0 || is_full || free >= wanted + cached + MARGIN_BLOCKS {
            return Vec::new();
        }
        if !is_writeback {
            return self.mapped.older_than(u64::MAX);
        }
        // An eviction has already put its files in order.
        let age = self.mapped.files.lock().get(&id).filter(|file| file.evictions == 0).map(|file| file.age);
        age.map_or_else(Vec::new, |age| self.mapped.older_than(age))
    }

    /// Whether the page cache may get this range of `id` only after [`Self::admit_read`].
    pub(crate) fn needs_admission(&self, id: InodeId, blocks: Range<u64>) -> bool {
        self.exceeds_free_space(id, blocks, MARGIN_BLOCKS)
    }

    /// Writes back all cached holes, if stores to them and to this range would not fit. Other reads wait meanwhile,
    /// because a sync of their stores would take the space first. See [`Self::write_back_mapped`] for the caller's duties.
    pub(crate) fn admit_read(&self, id: InodeId, offset: u64, length: u64) {
        let blocks = blocks_of(offset, length);
        self.mapped.waiting.wait_if_safe(id, blocks.clone(), || {
            let mut exempt_reads = self.mapped.exempt_reads.lock();
            if *exempt_reads > 0 {
                *exempt_reads -= 1;
            } else if self.exceeds_free_space(id, blocks, 0) {
                self.write_back_all_mapped();
                *exempt_reads = READS_BETWEEN_EVICTIONS;
            }
            self.note_cached(id, offset, length);
        });
    }

    /// Whether the holes of this range, the cached ones and the margin need more than the free space.
    fn exceeds_free_space(&self, id: InodeId, blocks: Range<u64>, margin_blocks: u64) -> bool {
        let cached = self.mapped.blocks.load(Ordering::Acquire);
        if cached == 0 {
            return false;
        }
        let wanted = self.count_to_allocate(id, blocks);
        // On a disk that is full already, a writeback would only lose data for which space may come back.
        wanted > 0
            && self.free_blocks_for(id).is_some_and(|free| free > 0 && free < cached + wanted + margin_blocks)
    }

    fn count_to_allocate(&self, id: InodeId, blocks: Range<u64>) -> u64 {
        self.blocks_to_allocate(id, blocks).iter().map(|run| run.end - run.start).sum()
    }

    /// The free blocks of the file's quota, or `None` if nothing limits them.
    fn free_blocks_for(&self, id: InodeId) -> Option<u64> {
        Some(self.tree.space(self.inode(id).ok()?.account.quota()).free_bytes? / BLOCK_BYTES)
    }

    /// Writes back all stores to mappings that need space.
    pub(crate) fn write_back_all_mapped(&self) {
        self.write_back_mapped(&self.mapped.older_than(u64::MAX), None);
    }

    /// Writes back the stores to mappings of `files` that need space. `locked` is the range of the request in progress,
    /// whose pages the kernel may hold until the reply. The caller must hold no lock of the volume, and must leave a
    /// thread to serve the writes.
    pub(crate) fn write_back_mapped(&self, files: &[InodeId], locked: Option<(InodeId, Range<u64>)>) {
        let Some(evict) = self.mapped.evict.get() else { return };
        let (mut earlier, mut later) = (Vec::new(), Vec::new());
        for &id in files {
            self.mapped.change(id, |file| {
                file.evictions += 1;
                for run in std::mem::take(&mut file.cached).runs() {
                    file.leaving.insert(run.clone());
                }
                let mut leaving = file.leaving.clone();
                if let Some((_, locked)) = locked.as_ref().filter(|(locked_id, _)| *locked_id == id)
                    && leaving.remove(locked.clone()) > 0
                {
                    let overlaps =
                        file.leaving.runs().map(|run| run.start.max(locked.start)..run.end.min(locked.end));
                    for overlap in overlaps.filter(|overlap| !overlap.is_empty()) {
                        file.cached.insert(overlap);
                    }
                }
                for run in Vec::from_iter(leaving.runs().flat_map(|run| file.excess.missing(run.clone()))) {
                    leaving.remove(run.clone());
                    earlier.push((id, run));
                }
                later.extend(leaving.runs().map(|run| (id, run.clone())));
            });
        }

        let mut pages = Vec::new();
        for (id, run) in earlier.into_iter().chain(later) {
            pages.extend(self.blocks_to_allocate(id, run).into_iter().map(|blocks| (id, blocks)));
        }
        if !pages.is_empty() {
            evict(pages, Arc::clone(&self.mapped.waiting));
        }

        for &id in files {
            self.mapped.change(id, |file| {
                file.evictions -= 1;
                if file.evictions == 0 {
                    file.leaving = Extents::default();
                    file.excess = Extents::default();
                }
            });
        }
    }
}
