//! Uses inotify to detect whether a file has been opened by anyone else.
//!
//! File timestamps cannot reveal outside access to an active segment, because the broker's own appends change them.
//! An inotify watch adds no cost to appends, and its event is queued before the other process's `open` call returns.

use std::collections::BTreeSet;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, BorrowedFd, OwnedFd};
use std::sync::LazyLock;

use parking_lot::Mutex;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags};
use rustix::io::Errno;

/// The maximum number of file watches; beyond it the oldest is removed. This leaves part of the per-user inotify
/// limit for directory watches.
const WATCHES_MAX: usize = 4096;

/// The inotify flags for a file watch. `CLOSE_WRITE` is included to detect a writer that opened the file before the
/// watch began.
const FLAGS: WatchFlags =
    WatchFlags::OPEN.union(WatchFlags::CLOSE_WRITE).union(WatchFlags::ONESHOT).union(WatchFlags::MASK_CREATE);

static WATCHES: LazyLock<Option<Mutex<Watches>>> = LazyLock::new(|| {
    let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?;
    Some(Mutex::new(Watches { inotify, unopened: BTreeSet::new() }))
});

struct Watches {
    inotify: OwnedFd,
    /// The descriptors of the watches that have not fired. The kernel assigns them in ascending order, so the oldest
    /// comes first.
    unopened: BTreeSet<i32>,
}

impl Watches {
    fn read_events(&mut self) {
        let mut buffer = [MaybeUninit::uninit(); 1024];
        let mut events = Reader::new(&self.inotify, &mut buffer);
        loop {
            match events.next() {
                Ok(event) if event.events().contains(ReadFlags::QUEUE_OVERFLOW) => break,
                Ok(event) => _ = self.unopened.remove(&event.wd()),
                Err(Errno::AGAIN) => return,
                Err(_) => break,
            }
        }
        // The inotify queue overflowed or could not be read, so an `open` may have gone unnoticed. Drop all watches,
        // which makes every watched file count as opened by another process.
        self.keep_newest(0);
    }

    fn keep_newest(&mut self, count: usize) {
        while self.unopened.len() > count
            && let Some(&oldest) = self.unopened.first()
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, watch: i32) {
        if self.unopened.remove(&watch) {
            // Ignore the error, which occurs if the one-shot watch has already fired.
            let _ = inotify::remove_watch(&self.inotify, watch);
        }
    }
}

/// An inotify watch on one file. Drop it before closing the file. Otherwise the watch could hold the last reference
/// to the inode, and removing it would wait for the disk while holding a lock that all log directories share.
#[derive(Debug)]
pub(super) struct OpenWatch(i32);

impl OpenWatch {
    /// Starts watching a file, which must be on a local filesystem. Returns `None` if the watch cannot be added.
    pub(super) fn new(file: BorrowedFd<'_>) -> Option<Self> {
        let mut watches = WATCHES.as_ref()?.lock();
        watches.read_events();
        watches.keep_newest(WATCHES_MAX - 1);

        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let watch = inotify::add_watch(&watches.inotify, path, FLAGS).ok()?;
        watches.unopened.insert(watch);
        Some(Self(watch))
    }

    /// Whether the file is known not to have been opened since the watch began.
    pub(super) fn is_unopened(&self) -> bool {
        WATCHES.as_ref().is_some_and(|watches| {
            let mut watches = watches.lock();
            watches.read_events();
            watches.unopened.contains(&self.0)
        })
    }
}

impl Drop for OpenWatch {
    fn drop(&mut self) {
        if let Some(watches) = &*WATCHES {
            watches.lock().remove(self.0);
        }
    }
}
