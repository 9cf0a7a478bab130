//! Chooses the session thread that reads the next request.
//!
//! Waking a thread that sleeps in `read(2)` takes longer than serving most requests, so a thread busy-polls
//! briefly after each one. The kernel would still wake a sleeping reader, so the other threads park while one
//! is enough. The pattern is Leader/Followers (Schmidt et al., Pattern Languages of Program Design 4, 2000),
//! with polling as in `SO_BUSY_POLL` and KVM's `halt_poll_ns`.

use std::hint::spin_loop;
use std::os::fd::OwnedFd;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// The busy-poll time: slightly longer than a program takes between a reply and its next call.
const POLL: Duration = Duration::from_micros(30);
/// The limit by which the last request's duration extends the poll. A program needs about as long to prepare
/// the next one.
const POLL_MAX: Duration = Duration::from_micros(100);
/// The spin hints between two polls, which yield the core to a sibling thread.
const PAUSES: usize = 16;
/// Polling pays off if this many of the last 32 polls found a request.
const POLL_HITS_MIN: u32 = 8;
/// The time without progress after which a parked thread reads too: the active one is blocked on a disk, or
/// the mount is idle.
const STALL_TIMEOUT: Duration = Duration::from_micros(500);
/// A request that takes longer than this takes longer than to wake another thread for the next.
const LONG: Duration = Duration::from_micros(15);
/// Of the last 32 requests so many took long while another waited: one thread is not enough.
const BACKLOG: u32 = 8;
/// Where it does not pay, every so-manieth time is a trial.
const TRIAL: u64 = 16;

/// The turns that the session's threads take.
#[derive(Debug)]
pub(crate) struct Turns {
    /// The FUSE device.
    device: OnceLock<OwnedFd>,
    /// The threads that are reading or polling for a request.
    listening: AtomicUsize,
    served: AtomicU64,
    /// The last request that may have several parts.
    in_parts: AtomicU64,
    /// Whether a request took long and another waited for it.
    backlogs: History,
    /// Whether recent polls found a request.
    poll_hits: History,
    aside: Mutex<Parked>,
    called: Condvar,
}

/// The threads that stand aside.
#[derive(Debug, Default)]
struct Parked {
    /// One of them sees to it that somebody listens.
    has_watch: bool,
    /// Changes when all are called.
    calls: u64,
}

/// A thread's next step after a request.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// Read at once, and sleep if there is nothing.
    Read,
    BusyPoll,
    Park,
}

/// The service of one request, by a thread that does not listen meanwhile.
#[derive(Debug)]
pub(super) struct Turn<'a> {
    turns: &'a Turns,
    began: Instant,
}

impl Turns {
    /// Turns for so many threads, all of which listen.
    pub(crate) fn new(threads: usize) -> Self {
        Self {
            device: OnceLock::new(),
            listening: AtomicUsize::new(threads),
            served: AtomicU64::new(0),
            in_parts: AtomicU64::new(0),
            backlogs: History::default(),
            poll_hits: History::default(),
            aside: Mutex::default(),
            called: Condvar::new(),
        }
    }

    /// Set the device to poll. There is no polling before this.
    pub(crate) fn connect(&self, device: OwnedFd) {
        // It is called once.
        let _ = self.device.set(device);
    }

    /// A thread has read a request. When the turn is dropped, after the response, it listens again.
    pub(super) fn take(&self) -> Turn<'_> {
        self.listening.fetch_sub(1, Ordering::AcqRel);
        Turn { turns: self, began: Instant::now() }
    }

    /// A thread has served part of a batched forget, and cannot know whether it was the last. Usually there
    /// is one part, for a file just removed, so the thread polls after the first and never parks.
    pub(super) fn end_part(&self, request: u64) {
        let is_first = self.in_parts.swap(request, Ordering::Relaxed) != request;
        if is_first && self.poll_hits.count() >= POLL_HITS_MIN && self.listening.load(Ordering::Acquire) == 1
        {
            self.poll_hits.note(self.busy_poll(POLL));
        }
    }

    fn end(&self, took: Duration) {
        let is_pending = self.is_pending();
        let was_busy = self.is_busy();
        self.backlogs.note(is_pending && took > LONG);
        if self.is_busy() && !was_busy {
            self.call();
        }
        let next = self.next(is_pending);
        if next == Next::Park && !self.park() {
            // A poll would have found nothing.
            self.poll_hits.note(false);
        }
        self.listening.fetch_add(1, Ordering::AcqRel);
        if next == Next::BusyPoll {
            self.poll_hits.note(self.busy_poll(POLL_MAX.min(POLL + took)));
        }
    }

    fn next(&self, is_pending: bool) -> Next {
        let is_trial = self.served.fetch_add(1, Ordering::Relaxed).is_multiple_of(TRIAL);
        if is_pending || self.is_busy() || !(is_trial || self.poll_hits.count() >= POLL_HITS_MIN) {
            Next::Read
        } else if self.listening.load(Ordering::Acquire) > 0 {
            Next::Park
        } else {
            Next::BusyPoll
        }
    }

    fn is_busy(&self) -> bool {
        self.backlogs.count() >= BACKLOG
    }

    /// Whether reading the device would not wait, also because it is gone.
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

    /// Wait until one thread is not enough any more, or nothing was served for a while. Returns whether
    /// anything was.
    fn park(&self) -> bool {
        let mut aside = self.aside.lock();
        let calls = aside.calls;
        let first = self.served.load(Ordering::Relaxed);
        while aside.has_watch {
            self.called.wait(&mut aside);
            if aside.calls != calls {
                return true;
            }
        }
        aside.has_watch = true;
        let mut served = first;
        while aside.calls == calls {
            let is_over = self.called.wait_for(&mut aside, STALL_TIMEOUT).timed_out();
            let before = std::mem::replace(&mut served, self.served.load(Ordering::Relaxed));
            if is_over && before == served {
                break;
            }
        }
        aside.has_watch = false;
        // The next one keeps watch.
        self.called.notify_one();
        served != first
    }

    fn call(&self) {
        self.aside.lock().calls += 1;
        self.called.notify_all();
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.turns.end(self.began.elapsed());
    }
}

/// The last 32 outcomes. Concurrent updates may lose one, which only reduces precision.
#[derive(Debug, Default)]
struct History(AtomicU32);

impl History {
    fn note(&self, went_well: bool) {
        self.0.store(self.0.load(Ordering::Relaxed) << 1 | u32::from(went_well), Ordering::Relaxed);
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

    /// Two threads whose recent polls succeeded.
    fn eager(device: OwnedFd) -> Turns {
        let turns = Turns::new(2);
        turns.connect(device);
        (0..POLL_HITS_MIN).for_each(|_| turns.poll_hits.note(true));
        turns
    }

    #[test]
    fn one_looks_out_and_the_other_stands_aside_until_one_is_not_enough() {
        let (reader, _writer) = rustix::pipe::pipe().unwrap();
        let turns = eager(reader);
        let first = turns.take();
        assert_eq!(turns.next(false), Next::Park);
        let second = turns.take();
        assert_eq!(turns.next(false), Next::BusyPoll);
        assert_eq!(turns.next(true), Next::Read);
        (0..BACKLOG).for_each(|_| turns.backlogs.note(true));
        assert_eq!(turns.next(false), Next::Read);
        drop((first, second));
        assert_eq!(turns.listening.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn looking_out_in_vain_is_left_to_a_trial_now_and_then() {
        let (reader, _writer) = rustix::pipe::pipe().unwrap();
        let turns = eager(reader);
        let _turns = (turns.take(), turns.take());
        (0..32).for_each(|_| turns.poll_hits.note(false));
        let tries = (0..10 * TRIAL).filter(|_| turns.next(false) == Next::BusyPoll);
        assert_eq!(tries.count(), 10);
    }

    #[test]
    fn a_request_of_many_parts_is_looked_out_after_once() {
        let (reader, _writer) = rustix::pipe::pipe().unwrap();
        let turns = eager(reader);
        turns.poll_hits.0.store(u32::MAX, Ordering::Relaxed);
        let _other = turns.take();
        [2, 2, 2, 4].into_iter().for_each(|request| turns.end_part(request));
        assert_eq!(turns.poll_hits.count(), 30);
    }

    #[test]
    fn those_aside_listen_too_when_nothing_is_served() {
        let (reader, _writer) = rustix::pipe::pipe().unwrap();
        let turns = eager(reader);
        scope(|threads| {
            // The third is taken for one that listens, and never does.
            turns.listening.fetch_add(1, Ordering::Relaxed);
            (0..2).for_each(|_| drop(threads.spawn(|| drop(turns.take()))));
        });
        assert_eq!(turns.listening.load(Ordering::Relaxed), 3);
        assert!(!turns.aside.lock().has_watch);
    }

    #[test]
    fn to_stand_aside_for_nothing_counts_as_looking_out_in_vain() {
        let (reader, _writer) = rustix::pipe::pipe().unwrap();
        let turns = eager(reader);
        drop(turns.take());
        assert_eq!(turns.poll_hits.0.load(Ordering::Relaxed), 0b1_1111_1110);
    }
}
