//! Tracks the bytes that were appended through one descriptor and have stayed in the page cache ever since. These
//! bytes were never read back from the disk, so reads can skip checking their CRCs again.
//!
//! A page that was evicted and then reloaded cannot be told apart from one that stayed cached. Every read through
//! this descriptor therefore first checks whether the pages that it could load have been evicted, and tracking stops
//! if anyone else opens the file.

use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::open_watch::OpenWatch;
use super::page_cache::{is_cached, is_observable};

/// The file size at which tracking of appends starts. A smaller file is not worth an inotify watch.
const FILE_BYTES_MIN: u64 = 32 << 10;
/// The assumed maximum size of the kernel's readahead. Only pages that were loaded from disk trigger readahead;
/// appended pages do not.
const READAHEAD_BYTES_MAX: u64 = 32 << 20;
/// A page is assumed to stay cached for this long after a write, which spares busy logs a system call.
const DIRTY_FOR: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(super) struct CachedAppends(Mutex<State>);

#[derive(Debug, Default)]
enum State {
    #[default]
    Unwritten,
    Tracked(Box<Tracked>),
    Untracked,
}

#[derive(Debug)]
struct Tracked {
    watch: OpenWatch,
    /// The appended byte range. No part of it has been read back from disk, though some pages may have been
    /// evicted.
    bytes: Range<u64>,
    appended_at: Instant,
}

impl Tracked {
    /// Clears the tracked range if any part of it within `window` has been evicted from the page cache.
    fn check(&mut self, file: BorrowedFd<'_>, window: Range<u64>) {
        if !is_cached(file, window.start.max(self.bytes.start)..window.end.min(self.bytes.end)) {
            self.bytes.start = self.bytes.end;
        }
    }
}

impl CachedAppends {
    /// Starts or updates page cache tracking for an append of the range `bytes`. The file's only writer must call
    /// this before each append.
    pub(super) fn before_append(&self, file: BorrowedFd<'_>, bytes: Range<u64>) {
        let now = Instant::now();
        let mut state = self.0.lock();
        match &mut *state {
            State::Tracked(tracked) => {
                if tracked.bytes.end != bytes.start {
                    tracked.bytes = bytes.start..bytes.start;
                }
                // A write that starts partway through an evicted page makes the kernel reload that page from disk,
                // and the earlier appends in it then need a CRC check again. Check for that eviction now, unless the
                // last append was so recent that the page is assumed to be cached.
                if now > std::mem::replace(&mut tracked.appended_at, now) + DIRTY_FOR {
                    tracked.check(file, bytes.start.saturating_sub(1)..bytes.start);
                }
            }
            // The file was already large before the first append through this descriptor, so it has been reopened. Do
            // not track its appends: another process may have opened it in the meantime, and a new inotify watch
            // would not report that.
            State::Unwritten if bytes.start >= FILE_BYTES_MIN => *state = State::Untracked,
            State::Unwritten if bytes.end >= FILE_BYTES_MIN => {
                *state = State::Untracked;
                // Release the lock first, because `is_observable` calls `statfs`, which may block.
                drop(state);
                if is_observable(file)
                    && let Some(watch) = OpenWatch::new(file)
                {
                    let tracked = Tracked { watch, bytes: bytes.start..bytes.start, appended_at: now };
                    *self.0.lock() = State::Tracked(Box::new(tracked));
                }
            }
            State::Unwritten | State::Untracked => {}
        }
    }

    pub(super) fn after_append(&self, bytes: Range<u64>) {
        if let State::Tracked(tracked) = &mut *self.0.lock() {
            debug_assert_eq!(tracked.bytes.end, bytes.start, "a file has one writer");
            tracked.bytes.end = bytes.end;
        }
    }

    pub(super) fn before_read(&self, file: BorrowedFd<'_>, bytes: Range<u64>) {
        if let State::Tracked(tracked) = &mut *self.0.lock() {
            // If the read starts in or before the first appended page, check the readahead window too: that page
            // may have come from disk, so accessing it can trigger readahead.
            let loaded_end = tracked.bytes.start.next_multiple_of(rustix::param::page_size() as u64);
            let readahead_bytes = if bytes.start < loaded_end { READAHEAD_BYTES_MAX } else { 0 };
            tracked.check(file, bytes.start..bytes.end.saturating_add(readahead_bytes));
        }
    }

    /// Whether the range `bytes` has stayed in the page cache ever since it was appended.
    pub(super) fn covers(&self, file: BorrowedFd<'_>, bytes: Range<u64>) -> bool {
        let mut state = self.0.lock();
        let State::Tracked(tracked) = &mut *state else { return false };
        tracked.check(file, bytes.clone());
        if !tracked.watch.is_unopened() {
            *state = State::Untracked;
            return false;
        }
        tracked.bytes.start <= bytes.start && bytes.end <= tracked.bytes.end
    }

    /// The start of the tracked byte range; `None` if nothing is tracked. Makes no system call.
    pub(super) fn start(&self) -> Option<u64> {
        match &*self.0.lock() {
            State::Tracked(tracked) if !tracked.bytes.is_empty() => Some(tracked.bytes.start),
            _ => None,
        }
    }

    /// Empties the tracked range of appended bytes. Call this before changing the file other than by appending.
    pub(super) fn clear(&self) {
        if let State::Tracked(tracked) = &mut *self.0.lock() {
            tracked.bytes.start = tracked.bytes.end;
        }
    }

    /// Stops tracking permanently. Call this when the descriptor is duplicated, because reads and writes through the
    /// duplicate would go unnoticed.
    pub(super) fn stop(&self) {
        *self.0.lock() = State::Untracked;
    }
}
