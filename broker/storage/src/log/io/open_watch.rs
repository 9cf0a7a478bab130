//! Reports whether anyone has opened a file, with inotify.
//!
//! Timestamps cannot show that for an active segment, because its own appends change them. A watch costs an
//! append nothing, and its event is queued before the other `open` returns.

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

/// `CLOSE_WRITE` reveals a writer that had the file open before the watch began.
const FLAGS: WatchFlags =
    WatchFlags::OPEN.union(WatchFlags::CLOSE_WRITE).union(WatchFlags::ONESHOT).union(WatchFlags::MASK_CREATE);

static WATCHES: LazyLock<Option<Mutex<Watches>>> = LazyLock::new(|| {
    let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?;
    Some(Mutex::new(Watches { inotify, unopened: BTreeSet::new() }))
});

struct Watches {
    inotify: OwnedFd,
    /// The watch descriptors without an event. The kernel hands them out in ascending order.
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
        // Events may have been lost, so drop all watches.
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

/// The watch of one file. It must be dropped before the file is closed, or it could hold the last reference to
/// the inode and wait for the disk under the lock that all directories share.
#[derive(Debug)]
pub(super) struct OpenWatch(i32);

impl OpenWatch {
    /// Watches a file on a local filesystem; `None` if inotify refuses.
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
