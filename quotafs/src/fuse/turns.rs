//! Decides which of the FUSE server's threads reads the next request from `/dev/fuse`.
//!
//! Waking a thread that sleeps in `read(2)` takes longer than serving most requests, so a thread busy-polls briefly
//! after each request. The kernel would still wake any other thread that sleeps in `read(2)`, so the remaining
//! threads park as long as a single thread can keep up. The pattern is Leader/Followers (Schmidt et al., Pattern
//! Languages of Program Design 4, 2000), with polling as in `SO_BUSY_POLL` and KVM's `halt_poll_ns`.

use std::hint::spin_loop;
use std::os::fd::OwnedFd;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// The busy-poll time: slightly longer than a program takes between a reply and its next call.
const POLL: Duration = Duration::from_micros(30);
/// The upper limit on the busy-poll time. A thread polls for [`POLL`] plus the time it took to serve the last
/// request, because a program needs about that long to prepare its next request.
const POLL_MAX: Duration = Duration::from_micros(100);
/// The number of spin-loop hints between two polls. They let the sibling hyperthread use the core.
const PAUSES: usize = 16;
/// Busy-polling stays enabled while at least this many of the last 32 polls found a request.
const POLL_HITS_MIN: u32 = 8;
/// If no request completes for this long, a parked thread resumes reading the FUSE device, in case the active
/// thread is blocked on disk I/O.
const STALL_TIMEOUT: Duration = Duration::from_micros(500);
/// Requests that take longer than this count as slow. It is roughly the cost of waking another thread.
const LONG_REQUEST: Duration = Duration::from_micros(15);
/// More reader threads are needed once this many of the last 32 requests were slow and kept another request
/// waiting.
const BACKLOG: u32 = 8;
/// While busy-polling rarely finds a request, retry it only once per this many requests.
const POLL_TRIAL_INTERVAL: u64 = 16;

/// Coordinates which session threads read, poll or park.
#[derive(Debug)]
pub(crate) struct Turns {
    /// The FUSE device.
    device: OnceLock<OwnedFd>,
    /// The number of threads that are reading or polling for a request.
    readers: AtomicUsize,
    served: AtomicU64,
    /// The ID of the last FUSE forget request, used to recognize further entries of the same batch.
    last_forget: AtomicU64,
    /// For each recent request, whether it was slow and kept another request waiting.
    backlogs: History,
    /// Whether recent polls found a request.
    poll_hits: History,
    parked: Mutex<Parked>,
    unparked: Condvar,
}

/// The state of the parked threads.
#[derive(Debug, Default)]
struct Parked {
    /// Whether one parked thread is watching for a stall.
    has_stall_watcher: bool,
    /// Incremented each time that all parked threads are woken.
    wakeups: u64,
}

/// A thread's next step after a request.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// Read from the FUSE device right away, blocking until a request arrives.
    Read,
    BusyPoll,
    Park,
}

/// Held while a thread serves a request and so is not reading the device.
#[derive(Debug)]
pub(super) struct Turn<'a> {
    turns: &'a Turns,
    began: Instant,
}

impl Turns {
    /// Creates the shared state for `threads` FUSE session threads, all of which start out reading requests.
    pub(crate) fn new(threads: usize) -> Self {
        Self {
            device: OnceLock::new(),
            readers: AtomicUsize::new(threads),
            served: AtomicU64::new(0),
            last_forget: AtomicU64::new(0),
            backlogs: History::default(),
            poll_hits: History::default(),
            parked: Mutex::default(),
            unparked: Condvar::new(),
        }
    }

    /// Sets the FUSE device to poll. Busy-polling is disabled until this is called.
    pub(crate) fn connect(&self, device: OwnedFd) {
        // `set` cannot fail: a mount has only one FUSE device.
        let _ = self.device.set(device);
    }

    /// Marks the thread as busy with a request. Drop the guard after replying.
    pub(super) fn take(&self) -> Turn<'_> {
        self.readers.fetch_sub(1, Ordering::AcqRel);
        Turn { turns: self, began: Instant::now() }
    }

    /// Busy-polls for the next request after a FUSE forget, if polling has recently paid off. This is called for each
    /// entry of a forget batch, so it never parks the thread: more entries may follow. It polls only after the first
    /// entry, which in most batches is also the last.
    pub(super) fn after_forget(&self, request: u64) {
        let is_first = self.last_forget.swap(request, Ordering::Relaxed) != request;
        if is_first && self.poll_hits.count() >= POLL_HITS_MIN && self.readers.load(Ordering::Acquire) == 1 {
            self.poll_hits.record(self.busy_poll(POLL));
        }
    }

    fn end(&self, took: Duration) {
        let is_pending = self.is_pending();
        let was_busy = self.is_busy();
        self.backlogs.record(is_pending && took > LONG_REQUEST);
        if self.is_busy() && !was_busy {
            self.unpark_all();
        }
        let next = self.next(is_pending);
        if next == Next::Park && !self.park() {
            // No request was served while this thread was parked, so the mount is idle. Record that as an
            // unsuccessful poll, so that busy-polling turns off if it stays idle.
            self.poll_hits.record(false);
        }
        self.readers.fetch_add(1, Ordering::AcqRel);
        if next == Next::BusyPoll {
            self.poll_hits.record(self.busy_poll(POLL_MAX.min(POLL + took)));
        }
    }

    fn next(&self, is_pending: bool) -> Next {
        let is_trial = self.served.fetch_add(1, Ordering::Relaxed).is_multiple_of(POLL_TRIAL_INTERVAL);
        if is_pending || self.is_busy() || !(is_trial || self.poll_hits.count() >= POLL_HITS_MIN) {
            Next::Read
        } else if self.readers.load(Ordering::Acquire) > 0 {
            Next::Park
        } else {
            Next::BusyPoll
        }
    }

    fn is_busy(&self) -> bool {
        self.backlogs.count() >= BACKLOG
    }

    /// Whether a read of the device would return at once, with a request or an error.
    fn is_pending(&self) -> bool {
        let Some(device) = self.device.get() else { return true };
        let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
        !matches!(poll(&mut [PollFd::new(device, PollFlags::IN)], Some(&at_once)), Ok(0))
    }

    fn busy_poll(&self, timeout: Duration) -> bool {
        let began = Instant::now();
        while began.elapsed() < timeout {
            if self.is_pending() {
                return true;
            }
            (0..PAUSES).for_each(|_| spin_loop());
        }
        false
    }

    /// Parks until a backlog builds up or progress stalls. Returns whether any request was served meanwhile.
    fn park(&self) -> bool {
        let mut parked = self.parked.lock();
        let wakeups = parked.wakeups;
        let first = self.served.load(Ordering::Relaxed);
        while parked.has_stall_watcher {
            self.unparked.wait(&mut parked);
            if parked.wakeups != wakeups {
                return true;
            }
        }

        parked.has_stall_watcher = true;
        let mut served = first;
        while parked.wakeups == wakeups {
            let timed_out = self.unparked.wait_for(&mut parked, STALL_TIMEOUT).timed_out();
            let before = std::mem::replace(&mut served, self.served.load(Ordering::Relaxed));
            if timed_out && before == served {
                break;
            }
        }

        parked.has_stall_watcher = false;
        // Wake another parked thread to take over watching for stalls.
        self.unparked.notify_one();
        served != first
    }

    fn unpark_all(&self) {
        self.parked.lock().wakeups += 1;
        self.unparked.notify_all();
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.turns.end(self.began.elapsed());
    }
}

/// A bitmap of the last 32 boolean outcomes. Concurrent updates may lose an outcome, which is harmless because the
/// history only drives heuristics.
#[derive(Debug, Default)]
struct History(AtomicU32);

impl History {
    fn record(&self, outcome: bool) {
        self.0.store(self.0.load(Ordering::Relaxed) << 1 | u32::from(outcome), Ordering::Relaxed);
    }

    fn count(&self) -> u32 {
        self.0.load(Ordering::Relaxed).count_ones()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use std::thread::scope;

    use super::*;

    /// Creates a `Turns` for two threads, with enough successful polls recorded to enable busy-polling.
    fn eager(device: OwnedFd) -> Turns {
        let turns = Turns::new(2);
        turns.connect(device);
        (0..POLL_HITS_MIN).for_each(|_| turns.poll_hits.record(true));
        turns
    }

    #[test]
    fn one_thread_polls_and_the_other_parks_until_there_is_a_backlog() {
        let (reader, _writer) = rustix::pipe::pipe().unwrap();
        let turns = eager(reader);
        let first = turns.take();
        assert_eq!(turns.next(false), Next::Park);
        let second = turns.take();
        assert_eq!(turns.next(false), Next::BusyPoll);
        assert_eq!(turns.next(true), Next::Read);
        (0..BACKLOG).for_each(|_| turns.backlogs.record(true));
        assert_eq!(turns.next(false), Next::Read);
        drop((first, second));
        assert_eq!(turns.readers.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn unsuccessful_polling_is_retried_only_occasionally() {
        let (reader, _writer) = rustix::pipe::pipe().unwrap();
        let turns = eager(reader);
        let _turns = (turns.take(), turns.take());
        (0..32).for_each(|_| turns.poll_hits.record(false));
        let tries = (0..10 * POLL_TRIAL_INTERVAL).filter(|_| turns.next(false) == Next::BusyPoll);
        assert_eq!(tries.count(), 10);
    }

    #[test]
    fn a_batched_forget_polls_only_once() {
        let (reader, _writer) = rustix::pipe::pipe().unwrap();
        let turns = eager(reader);
        turns.poll_hits.0.store(u32::MAX, Ordering::Relaxed);
        let _other = turns.take();
        [2, 2, 2, 4].into_iter().for_each(|request| turns.after_forget(request));
        assert_eq!(turns.poll_hits.count(), 30);
    }

    #[test]
    fn parked_threads_resume_reading_after_a_stall() {
        let (reader, _writer) = rustix::pipe::pipe().unwrap();
        let turns = eager(reader);
        scope(|threads| {
            // Simulate a third thread that counts as a reader but never reads.
            turns.readers.fetch_add(1, Ordering::Relaxed);
            (0..2).for_each(|_| drop(threads.spawn(|| drop(turns.take()))));
        });
        assert_eq!(turns.readers.load(Ordering::Relaxed), 3);
        assert!(!turns.parked.lock().has_stall_watcher);
    }

    #[test]
    fn parking_on_an_idle_mount_counts_as_a_failed_poll() {
        let (reader, _writer) = rustix::pipe::pipe().unwrap();
        let turns = eager(reader);
        drop(turns.take());
        assert_eq!(turns.poll_hits.0.load(Ordering::Relaxed), 0b1_1111_1110);
    }
}
