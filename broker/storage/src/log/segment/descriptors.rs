//! Limits the open segment files to half of the process's file descriptor limit, by closing those that were not used
//! recently.
//!
//! Each log directory has a pool of its own, so that no thread waits for another directory's disk.

use std::collections::VecDeque;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::fs::Stat;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use super::budgets::Budgets;
use crate::log::io::DiskFile;
use crate::simulation;

/// The maximum number of eviction candidates examined each time a file is opened.
const CANDIDATES_MAX: usize = 32;

/// A pool closes removed files that are [awaited](Awaited) once it exceeds its limit by this many, or by this
/// fraction.
const EXCESS_MAX: usize = 32;
const EXCESS_DIVISOR: usize = 32;

/// The open segment files of one log directory.
#[derive(Debug, Default)]
pub(in crate::log) struct Pool {
    /// The number of directories that share the limit.
    directories: usize,
    /// The eviction queue. Some entries may since have been dropped, closed or pinned open.
    queue: Mutex<VecDeque<Weak<Slot>>>,
    /// Files that have left their logs, and that readers may still keep open, and when they left.
    released: Mutex<VecDeque<(Weak<Slot>, Instant)>>,
    open: AtomicUsize,
    retained: AtomicUsize,
}

/// The descriptor of one file.
#[derive(Debug)]
pub(super) struct Slot {
    budgets: Arc<Budgets>,
    state: Mutex<State>,
    replacements: AtomicU64,
}

/// Shows that a file will be read. If it leaves the log meanwhile, it cannot be opened again, so the pool closes
/// others first.
#[derive(Clone, Debug)]
pub(in crate::log) struct Awaited {
    _slot: Arc<Slot>,
}

#[derive(Debug, Default)]
struct State {
    file: Option<Arc<DiskFile>>,
    name: Name,
    /// Whether the file is pinned open, so that it can be restored if it is deleted externally.
    is_retained: bool,
    is_queued: bool,
    was_used: bool,
    closed_as: Option<Stamp>,
}

/// Whether a file can be opened again by its path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    #[default]
    Valid,
    /// The writer is renaming or replacing the file, so it must stay open.
    Changing,
    /// The file has left the log. It may be closed, and is then never opened again.
    Removed,
}

/// Distinguishes a file from a replacement at the same path, even if the inode number was reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    inode: (u64, u64),
    size: i64,
    modified: (i64, i128),
}

impl From<Stat> for Stamp {
    fn from(stat: Stat) -> Self {
        let modified = (stat.st_mtime, stat.st_mtime_nsec.into());
        Self { inode: (stat.st_dev, stat.st_ino), size: stat.st_size, modified }
    }
}

impl Stamp {
    fn of(file: &DiskFile) -> Option<Self> {
        rustix::fs::fstat(file).ok().map(Self::from)
    }
}

fn process_limit() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

/// Whether the process is close to its descriptor limit. The kernel allocates the lowest free descriptor, so a
/// high number means that all lower ones are in use.
fn is_among_the_last(file: &DiskFile) -> bool {
    let limit = process_limit();
    file.as_fd().as_raw_fd().unsigned_abs() as usize >= limit - limit / 8
}

fn fair_share(mut demands: Vec<usize>, mut left: usize) -> usize {
    demands.sort_unstable();
    for (satisfied, demand) in demands.iter().enumerate() {
        let share = left / (demands.len() - satisfied);
        if *demand > share {
            return share.max(1);
        }
        left -= demand;
    }
    usize::MAX
}

/// Adds an entry, and now and then removes those whose slots were dropped.
fn push<T>(queue: &mut VecDeque<T>, entry: T, slot: fn(&T) -> &Weak<Slot>) {
    if queue.len() == queue.capacity() {
        queue.retain(|entry| slot(entry).strong_count() > 0);
        // The next scan comes after at least as many additions as it has kept.
        let kept = queue.len();
        queue.reserve(kept);
    }
    queue.push_back(entry);
}

impl Pool {
    pub(in crate::log) fn new(directories: usize) -> Self {
        Self { directories, ..Self::default() }
    }

    fn open_max(&self) -> usize {
        process_limit() / 2 / self.directories.max(1)
    }

    /// The maximum number of files that a log directory may pin open. The rest of its descriptor budget is for reads
    /// and writes.
    fn retained_max(&self) -> usize {
        self.open_max() / 4 * 3
    }

    pub(in crate::log) fn retained_per_log(&self, segment_counts: Vec<usize>) -> usize {
        fair_share(segment_counts, self.retained_max())
    }

    fn enqueue(&self, slot: Weak<Slot>) {
        push(&mut self.queue.lock(), slot, |slot| slot);
    }

    fn release(&self, slot: Weak<Slot>, since: Instant) {
        push(&mut self.released.lock(), (slot, since), |(slot, _)| slot);
    }

    /// Closes the unlinked files that left their logs at least `delay` ago, so that no slow reader keeps their space.
    pub(in crate::log) fn close_unlinked(&self, delay: Duration) {
        let released = std::mem::take(&mut *self.released.lock());
        for (slot, since) in released {
            let Some(alive) = slot.upgrade() else { continue };
            let Some(file) = alive.peek() else { continue };
            if since.elapsed() >= delay && rustix::fs::fstat(&*file).is_ok_and(|stat| stat.st_nlink == 0) {
                alive.advance_name(Name::Removed);
                alive.close_unwritten();
            } else {
                self.release(slot, since);
            }
        }
    }

    fn excess(&self) -> usize {
        let retained = self.retained.load(Ordering::Relaxed);
        let simulated = simulation::current().and_then(|environment| environment.closable_files_max());
        let allowed = simulated.map_or_else(|| self.open_max(), |closable| retained + closable);
        self.open.load(Ordering::Relaxed).saturating_sub(allowed)
    }

    fn close_some(&self, mut wanted: usize, spares_awaited: bool) {
        for _ in 0..CANDIDATES_MAX {
            if wanted == 0 {
                return;
            }
            let Some(candidate) = self.queue.lock().pop_front() else { return };
            if candidate.upgrade().is_some_and(|slot| slot.try_close(spares_awaited)) {
                wanted -= 1;
            }
        }
    }
}

impl Slot {
    pub(super) fn new(folder: &Path) -> Arc<Self> {
        Arc::new(Self {
            budgets: Budgets::of_log(folder),
            state: Mutex::default(),
            replacements: AtomicU64::new(0),
        })
    }

    /// The file, if it is open. It stays open while the caller has it.
    pub(super) fn peek(&self) -> Option<Arc<DiskFile>> {
        self.state.lock().file.clone()
    }

    /// Like [`Self::peek`], but also marks the file as recently used, which delays its eviction.
    pub(super) fn get(&self) -> Option<Arc<DiskFile>> {
        let mut state = self.state.lock();
        state.was_used = true;
        state.file.clone()
    }

    /// Like [`Self::peek`], but fails if the pool has closed the file after it left the log.
    pub(super) fn peek_unless_gone(&self) -> Result<Option<Arc<DiskFile>>, Errno> {
        let state = self.state.lock();
        if state.file.is_none() && state.name == Name::Removed {
            return Err(Errno::MFILE);
        }
        Ok(state.file.clone())
    }

    pub(super) fn name(&self) -> Name {
        self.state.lock().name
    }

    pub(super) fn advance_name(&self, name: Name) {
        let mut state = self.state.lock();
        state.name = state.name.max(name);
    }

    /// The number of times that reopening found the file modified or replaced.
    pub(super) fn replacements(&self) -> u64 {
        self.replacements.load(Ordering::Acquire)
    }

    /// Checks whether the file was modified or replaced while it was closed, by comparing its inode, size and mtime.
    /// If so, increments the replacement counter, which tells readers that the file positions they looked up earlier
    /// are invalid.
    pub(super) fn compare(&self, opened: &DiskFile) {
        let Some(closed_as) = self.state.lock().closed_as else { return };
        let stamp = Stamp::of(opened);
        let mut state = self.state.lock();
        if stamp != Some(closed_as) && state.closed_as == Some(closed_as) {
            state.closed_as = stamp;
            self.replacements.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// Stores `opened` in the slot, unless another thread has opened the file first. Returns the stored file.
    pub(super) fn insert(self: &Arc<Self>, opened: Arc<DiskFile>) -> Arc<DiskFile> {
        let mut state = self.state.lock();
        if let Some(file) = &state.file {
            return file.clone();
        }
        state.file = Some(opened.clone());
        state.closed_as = None;
        state.was_used = false;
        self.budgets.descriptors.open.fetch_add(1, Ordering::Relaxed);
        self.enqueue(&mut state);
        drop(state);

        // Near the descriptor limit, close two files for each one opened, so that the pool shrinks.
        self.close_others(if is_among_the_last(&opened) { 2 } else { 0 });
        opened
    }

    /// Tries to close enough files to bring the pool within its descriptor budget, and at least `count` files.
    pub(super) fn close_others(&self, count: usize) {
        let pool = &self.budgets.descriptors;
        let excess = pool.excess();
        let spares_awaited =
            count == 0 && excess > 0 && excess <= EXCESS_MAX.min(pool.open_max() / EXCESS_DIVISOR);
        pool.close_some(excess.max(count), spares_awaited);
    }

    pub(super) fn close_once_unlinked(self: &Arc<Self>) {
        self.budgets.descriptors.release(Arc::downgrade(self), Instant::now());
    }

    pub(super) fn await_read(self: &Arc<Self>) -> Awaited {
        Awaited { _slot: Arc::clone(self) }
    }

    /// Closes a file that needs no sync, as if it had never been open.
    pub(super) fn close_unwritten(&self) {
        if self.state.lock().file.take().is_some() {
            self.budgets.descriptors.open.fetch_sub(1, Ordering::Relaxed);
        }
    }

    pub(super) fn was_closed(&self) -> bool {
        self.state.lock().closed_as.is_some()
    }

    /// Whether the pool has closed this slot's file, and the same file is still at `path`, unmodified.
    pub(super) fn was_closed_at(&self, path: &Path) -> bool {
        let closed_as = self.state.lock().closed_as.filter(|_| self.replacements() == 0);
        closed_as.is_some_and(|stamp| rustix::fs::stat(path).map(Stamp::from) == Ok(stamp))
    }

    pub(super) fn may_retain(&self) -> bool {
        let added = usize::from(!self.state.lock().is_retained);
        self.budgets.descriptors.retained.load(Ordering::Relaxed) + added
            <= self.budgets.descriptors.retained_max()
    }

    /// Sets whether the open file is exempt from being closed.
    pub(super) fn set_retained(self: &Arc<Self>, is_wanted: bool) {
        let mut state = self.state.lock();
        let is_retained = is_wanted && state.file.as_deref().is_some_and(|file| !is_among_the_last(file));
        match (std::mem::replace(&mut state.is_retained, is_retained), is_retained) {
            (false, true) => drop(self.budgets.descriptors.retained.fetch_add(1, Ordering::Relaxed)),
            (true, false) => {
                self.budgets.descriptors.retained.fetch_sub(1, Ordering::Relaxed);
                self.enqueue(&mut state);
            }
            _ => {}
        }
    }

    fn enqueue(self: &Arc<Self>, state: &mut State) {
        if !std::mem::replace(&mut state.is_queued, true) {
            self.budgets.descriptors.enqueue(Arc::downgrade(self));
        }
    }

    /// Tries to close the file of a slot taken from the eviction queue, and returns whether it did. A file that was
    /// used recently or cannot safely be closed is queued again.
    fn try_close(self: &Arc<Self>, spares_awaited: bool) -> bool {
        let mut state = self.state.lock();
        state.is_queued = false;
        let Some(file) = state.file.clone().filter(|_| !state.is_retained) else { return false };
        let is_removed = state.name == Name::Removed;
        let was_used = std::mem::take(&mut state.was_used);
        // The segment and the caller have the slot. Any further reference awaits a read.
        let is_needed = if is_removed { spares_awaited && Arc::strong_count(self) > 2 } else { was_used };
        if is_needed || !state.is_closable(&file) {
            self.enqueue(&mut state);
            return false;
        }
        drop(state);

        // Keep the file open if it was deleted or replaced externally, because it can then only be restored from
        // this descriptor.
        let stamp = Stamp::of(&file);
        let named = rustix::fs::stat(file.path()).ok().map(Stamp::from);
        let is_in_place = stamp.zip(named).is_some_and(|(open, named)| open.inode == named.inode);
        let is_safe = is_removed || (is_in_place && file.sync_before_close());

        let mut state = self.state.lock();
        if !is_safe || state.was_used || !state.is_closable(&file) {
            self.enqueue(&mut state);
            return false;
        }
        // It may have been unlinked and closed meanwhile.
        let closed = state.file.take();
        state.closed_as = stamp;
        self.budgets.descriptors.open.fetch_sub(closed.is_some().into(), Ordering::Relaxed);
        drop(state);
        true
    }
}

impl State {
    /// Whether the file can be closed. It is still in use if anyone but this slot and the caller holds the `Arc`.
    fn is_closable(&self, file: &Arc<DiskFile>) -> bool {
        self.name != Name::Changing && !self.is_retained && Arc::strong_count(file) == 2
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let state = self.state.get_mut();
        self.budgets.descriptors.open.fetch_sub(state.file.is_some().into(), Ordering::Relaxed);
        self.budgets.descriptors.retained.fetch_sub(state.is_retained.into(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_of_closed_files_is_rarely_scanned_and_stays_bounded() {
        let pool = Pool::new(1);
        let closed = Slot::new(Path::new("t-0"));
        (0..1000).for_each(|_| pool.enqueue(Arc::downgrade(&closed)));
        let mut scans = 0;
        for _ in 0..10_000 {
            let before = pool.queue.lock().len();
            pool.enqueue(Weak::new());
            scans += usize::from(pool.queue.lock().len() <= before);
            assert!(before <= 4000);
        }
        assert!(scans <= 10, "{scans}");
    }

    #[test]
    fn logs_with_many_segments_share_what_short_ones_leave() {
        assert_eq!(fair_share(vec![500, 2, 1, 90], 100), 48);
        assert_eq!(fair_share(vec![50, 50], 100), usize::MAX);
        assert_eq!(fair_share(vec![1; 200], 100), 1);
    }
}
