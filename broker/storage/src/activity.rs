//! Measures how long threads have been blocked in a single disk operation.
//!
//! A long-running task such as compaction or recovery does not count as blocked, as long as it keeps starting new
//! system calls.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

thread_local! {
    /// The number of disk operations that this thread has begun.
    static OPERATIONS: Arc<AtomicU64> = Arc::default();
}

/// Records that the current thread begins another disk operation.
pub(crate) fn record_progress() {
    OPERATIONS.with(|count| count.fetch_add(1, Ordering::Relaxed));
}

/// A set of threads that are using a disk.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    threads: Mutex<Vec<Tracked>>,
    /// The longest time that any thread has been blocked, as of the last sample.
    longest: watch::Sender<Duration>,
}

#[derive(Debug)]
struct Tracked {
    operations: Arc<AtomicU64>,
    sampled: Option<u64>,
    blocked: Duration,
}

impl Tracked {
    fn is_current(&self) -> bool {
        OPERATIONS.with(|own| Arc::ptr_eq(own, &self.operations))
    }
}

/// Stops tracking the current thread when dropped, including during a panic.
struct Tracking<'a>(&'a Activity);

/// A held lock whose holder is tracked.
pub(crate) struct TrackedGuard<'a, T> {
    guard: MutexGuard<'a, T>,
    _tracking: Tracking<'a>,
}

impl<T> Deref for TrackedGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> DerefMut for TrackedGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}

impl Activity {
    /// Tracks the current thread while it runs `work`.
    pub(crate) fn track<T>(&self, work: impl FnOnce() -> T) -> T {
        let _tracking = self.begin();
        work()
    }

    /// Tracks the current thread until it drops the result.
    fn begin(&self) -> Tracking<'_> {
        let operations = OPERATIONS.with(Arc::clone);
        self.threads.lock().push(Tracked { operations, sampled: None, blocked: Duration::ZERO });
        Tracking(self)
    }

    /// Locks `mutex`, and tracks the current thread while it holds the lock, but not while it waits: the holder may be
    /// making progress through many files. Every holder must lock it this way.
    pub(crate) fn lock<'a, T>(&'a self, mutex: &'a Mutex<T>) -> TrackedGuard<'a, T> {
        let guard = mutex.try_lock().unwrap_or_else(|| {
            let own: Vec<_> = self.threads.lock().extract_if(.., |thread| thread.is_current()).collect();
            let guard = mutex.lock();
            self.threads.lock().extend(own);
            guard
        });
        TrackedGuard { guard, _tracking: self.begin() }
    }

    /// Returns the longest time for which any tracked thread has been stuck in one disk operation. The time is a sum
    /// of sampling intervals instead of a clock reading, so that a paused process does not look like a stalled disk.
    pub(crate) fn sample(&self, interval: Duration) -> Duration {
        let mut longest = Duration::ZERO;
        for thread in self.threads.lock().iter_mut() {
            let count = thread.operations.load(Ordering::Relaxed);
            let is_blocked = thread.sampled.replace(count) == Some(count);
            thread.blocked = if is_blocked { thread.blocked + interval } else { Duration::ZERO };
            longest = longest.max(thread.blocked);
        }
        self.longest.send_if_modified(|last| std::mem::replace(last, longest) != longest);
        longest
    }

    /// Waits until a thread has been blocked for `duration`.
    pub(crate) async fn blocked_for(&self, duration: Duration) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.longest.subscribe().wait_for(|longest| *longest >= duration).await;
    }
}

impl Drop for Tracking<'_> {
    fn drop(&mut self) {
        let mut threads = self.0.threads.lock();
        if let Some(index) = threads.iter().rposition(Tracked::is_current) {
            threads.remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_without_progress_counts() {
        let activity = Activity::default();
        let sample = || activity.sample(Duration::from_secs(1)).as_secs();
        activity.track(|| {
            assert_eq!([sample(), sample(), sample()], [0, 1, 2]);
            record_progress();
            assert_eq!([sample(), sample()], [0, 1]);
        });
        assert_eq!([sample(), sample()], [0, 0]);
    }
}
