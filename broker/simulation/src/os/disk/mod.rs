//! A disk with a filesystem, in memory. Cloning it takes a snapshot.

mod content;
mod names;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use super::process::ProcessId;
use super::{Result, clock, threads};
use crate::random::Random;
pub(crate) use content::{BLOCK_BYTES, Content, Survival};
pub(crate) use names::Name;

pub(crate) type InodeId = usize;

pub(crate) const ROOT: InodeId = 1;

#[derive(Clone)]
pub(crate) struct Disk {
    pub(crate) blocks: u64,
    pub(crate) inodes_max: u64,
    /// What other programs have taken.
    pub(crate) foreign_blocks: u64,
    pub(crate) foreign_inodes: u64,
    pub(crate) behavior: Behavior,
    /// How many operations have stalled or failed, for lack of space or otherwise.
    pub(crate) failures: u64,
    /// A sync fails if its file has dirty blocks, and a name that ends like this.
    pub(crate) failing_syncs: Option<String>,
    /// The processes that have changed a file or a name.
    pub(crate) writers: BTreeSet<ProcessId>,
    inodes: Vec<Inode>,
    used_blocks: u64,
    used_inodes: u64,
    /// The changes of names that a power loss may undo, oldest first.
    journal: VecDeque<names::Change>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Behavior {
    /// How many operations in a hundred wait for the disk. Every sync does.
    pub(crate) delayed_percent: u64,
    pub(crate) delay_ms_max: u64,
    /// No operation completes before this time.
    pub(crate) stalled_until_ms: u64,
    /// No sync completes before this time.
    pub(crate) syncs_stalled_until_ms: u64,
    /// How many of the next operations fail with EIO.
    pub(crate) failing: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Inode {
    /// `None` for a regular file.
    pub(crate) entries: Option<BTreeMap<String, InodeId>>,
    pub(crate) content: Content,
    pub(crate) links: u64,
    pub(crate) modified_ms: i64,
    pub(super) opens: u64,
    pub(super) is_locked: bool,
    /// How many of its syncs have failed.
    pub(super) sync_errors: u64,
    /// Set for a ballast, whose 40 MiB nobody reads.
    is_write_only: bool,
}

impl Inode {
    pub(crate) fn allocated_blocks(&self) -> u64 {
        self.content.allocated_blocks() + u64::from(self.entries.is_some())
    }

    /// The blocks and inodes that it takes.
    fn usage(&self) -> (u64, u64) {
        if self.links + self.opens == 0 { (0, 0) } else { (self.allocated_blocks(), 1) }
    }
}

impl Disk {
    pub(crate) fn new(size_bytes: u64, inodes_max: u64) -> Self {
        let root = Inode { entries: Some(BTreeMap::new()), links: 1, ..Inode::default() };
        Self {
            blocks: size_bytes / BLOCK_BYTES as u64,
            inodes_max,
            foreign_blocks: 0,
            foreign_inodes: 0,
            behavior: Behavior::default(),
            failures: 0,
            failing_syncs: None,
            writers: BTreeSet::new(),
            inodes: vec![Inode::default(), root],
            used_blocks: 1,
            used_inodes: 1,
            journal: VecDeque::new(),
        }
    }

    pub(crate) fn free_blocks(&self) -> u64 {
        self.blocks.saturating_sub(self.used_blocks + self.foreign_blocks)
    }

    pub(crate) fn free_inodes(&self) -> u64 {
        self.inodes_max.saturating_sub(self.used_inodes + self.foreign_inodes)
    }

    pub(crate) fn inode(&self, inode: InodeId) -> &Inode {
        &self.inodes[inode]
    }

    /// Changes an inode, and accounts for the space that it takes or frees.
    pub(super) fn change<T>(&mut self, inode: InodeId, change: impl FnOnce(&mut Inode) -> T) -> T {
        let inode = &mut self.inodes[inode];
        let before = inode.usage();
        let result = change(inode);
        let after = inode.usage();
        self.used_blocks = self.used_blocks + after.0 - before.0;
        self.used_inodes = self.used_inodes + after.1 - before.1;
        result
    }

    fn note_writer(&mut self) {
        self.writers.extend(threads::current().map(|caller| caller.process));
    }

    pub(crate) fn write(
        &mut self,
        inode: InodeId,
        position: usize,
        bytes: &[u8],
        wall_ms: i64,
    ) -> Result<usize> {
        self.note_writer();
        let free_blocks = self.free_blocks();
        let written = self.change(inode, |inode| {
            inode.modified_ms = wall_ms;
            inode.content.write(position, bytes, free_blocks, !inode.is_write_only, clock::now_ms())
        });
        if written == 0 && !bytes.is_empty() { Err(self.no_space()) } else { Ok(written) }
    }

    pub(crate) fn truncate(&mut self, inode: InodeId, length: usize, wall_ms: i64) {
        self.note_writer();
        self.change(inode, |inode| {
            inode.modified_ms = wall_ms;
            inode.content.truncate(length, clock::now_ms());
        });
    }

    pub(crate) fn preallocate(&mut self, inode: InodeId, length: usize) -> Result<()> {
        self.note_writer();
        let free_blocks = self.free_blocks();
        if self.change(inode, |inode| inode.content.preallocate(length, free_blocks)) {
            Ok(())
        } else {
            Err(self.no_space())
        }
    }

    pub(crate) fn punch_hole(&mut self, inode: InodeId, range: Range<usize>) {
        self.note_writer();
        self.change(inode, |inode| inode.content.punch_hole(range, clock::now_ms()));
    }

    pub(crate) fn make_unreadable(&mut self, inode: InodeId, range: Range<usize>) {
        self.change(inode, |inode| inode.content.make_unreadable(range, clock::now_ms()));
    }

    /// Fails the write-back of the selected files as far as `failing_syncs` says, and returns whether any has failed.
    pub(super) fn fail_syncs(&mut self, is_selected: impl Fn(InodeId) -> bool) -> bool {
        let Some(suffix) = &self.failing_syncs else { return false };
        let names = self.inodes.iter().flat_map(|inode| inode.entries.iter().flatten());
        let failing = names.filter(|(name, inode)| is_selected(**inode) && name.ends_with(suffix));
        let before = self.failures;
        for inode in Vec::from_iter(failing.map(|(_, inode)| *inode)) {
            let inode = &mut self.inodes[inode];
            if inode.content.fail_sync(clock::now_ms()) {
                inode.sync_errors += 1;
                self.failures += 1;
            }
        }
        self.failures > before
    }

    /// Drops the clean pages of the page cache, and returns whether a failed sync had left any of them unwritten.
    pub(crate) fn evict(&mut self) -> bool {
        let mut has_lost = false;
        for inode in 0..self.inodes.len() {
            has_lost |= self.evict_file(inode);
        }
        has_lost
    }

    pub(crate) fn evict_file(&mut self, inode: InodeId) -> bool {
        self.change(inode, |inode| inode.content.evict() && inode.links > 0)
    }

    /// Makes a file's content durable, or a directory's entries. As POSIX allows, syncing a file does not sync its name.
    pub(crate) fn sync(&mut self, inode: InodeId) {
        self.inodes[inode].content.sync();
        if self.inodes[inode].entries.is_some() {
            self.sync_names(inode);
        }
    }

    pub(crate) fn sync_all(&mut self) {
        self.journal.clear();
        self.inodes.iter_mut().for_each(|inode| inode.content.sync());
    }

    /// Undoes some of what was not synced, and returns whether there was any. No file may be open.
    pub(crate) fn lose_power(&mut self, survival: Survival, random: &mut Random) -> bool {
        let mut has_lost = self.lose_names(survival, random);
        let now_ms = clock::now_ms();
        for inode in 0..self.inodes.len() {
            has_lost |= self.change(inode, |inode| inode.content.lose_power(survival, random, now_ms));
        }
        has_lost
    }

    /// Ends every lock without telling its holder.
    pub(crate) fn forget_locks(&mut self) {
        self.inodes.iter_mut().for_each(|inode| inode.is_locked = false);
    }

    /// A copy that has everything that was written, and no open files. Of the faults, only bad sectors remain.
    pub(crate) fn snapshot(&self) -> Self {
        let mut copy = self.clone();
        copy.journal.clear();
        for inode in 0..copy.inodes.len() {
            copy.change(inode, |inode| {
                inode.content.become_copy();
                (inode.opens, inode.is_locked) = (0, false);
            });
        }
        let Behavior { delayed_percent, delay_ms_max, .. } = self.behavior;
        let behavior = Behavior { delayed_percent, delay_ms_max, ..Behavior::default() };
        Self { foreign_blocks: 0, foreign_inodes: 0, behavior, failing_syncs: None, ..copy }
    }

    fn no_space(&mut self) -> super::Errno {
        self.failures += 1;
        libc::ENOSPC
    }
}
