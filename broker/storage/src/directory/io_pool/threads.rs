//! Parks and wakes a pool's threads.
//!
//! A job normally gets an idle thread at once. Short jobs are instead left to a thread that is running another short
//! job, because a wake-up would cost more than it saves. That thread can block on the disk or fall behind, so one idle
//! thread, the *standby*, checks the queue periodically for as long as jobs are left waiting.

use std::collections::VecDeque;
use std::thread::{Thread, ThreadId};
use std::time::Duration;

use parking_lot::MutexGuard;

use super::backlog::{Backlog, Running};

/// The time between the standby's checks. If a job waits from one check to the next, another thread starts working.
const STANDBY_INTERVAL: Duration = Duration::from_millis(1);

/// The state that a pool's threads share.
pub(super) struct State<T> {
    pub(super) backlog: Backlog<T>,
    pub(super) is_closed: bool,
    pub(super) running_threads: usize,
    pub(super) wanted_threads: usize,
    /// The callers that have deferred a wake-up. Each defers its own, so that a busy one delays no other's jobs.
    pub(super) deferring: Vec<ThreadId>,
    /// Parked threads. The last one is woken first, because its stack is still in the CPU's cache. The standby is at
    /// the front.
    idle: VecDeque<Thread>,
    /// Whether a thread has been woken but has not checked the queue yet. No other thread is woken meanwhile; that
    /// thread wakes the next one if jobs remain.
    is_waking: bool,
    has_standby: bool,
    /// Whether a wake-up was omitted since the standby's last check.
    was_standby_needed: bool,
}

impl<T> Default for State<T> {
    fn default() -> Self {
        Self {
            backlog: Backlog::default(),
            is_closed: false,
            running_threads: 0,
            wanted_threads: 0,
            deferring: Vec::new(),
            idle: VecDeque::new(),
            is_waking: false,
            has_standby: false,
            was_standby_needed: false,
        }
    }
}

impl<T> State<T> {
    pub(super) fn wake_all(&mut self) {
        self.idle.drain(..).for_each(|thread| thread.unpark());
    }

    #[cfg(test)]
    pub(super) fn is_at_rest(&self) -> bool {
        self.idle.len() == self.running_threads && !self.has_standby
    }

    const fn has_surplus(&self) -> bool {
        self.running_threads > self.wanted_threads
    }

    fn is_idle(&self, id: ThreadId) -> bool {
        self.idle.iter().any(|idle| idle.id() == id)
    }
}

/// Wakes an idle thread if the waiting jobs need one.
pub(super) fn wake_one<T>(mut state: MutexGuard<'_, State<T>>) {
    if state.is_waking || state.backlog.is_empty() {
        return;
    }
    if state.has_standby && state.backlog.can_wait() {
        state.was_standby_needed = true;
    } else if let Some(thread) = state.idle.pop_back() {
        state.is_waking = true;
        drop(state);
        thread.unpark();
    }
}

/// Waits for the current thread's next job. Returns `None` if the thread must exit.
pub(super) fn next_job<T>(mut state: MutexGuard<'_, State<T>>) -> Option<(T, Running)> {
    loop {
        let is_surplus = state.has_surplus();
        let job = if is_surplus { None } else { state.backlog.start() };
        if job.is_some() || is_surplus || state.is_closed {
            state.running_threads -= usize::from(job.is_none());
            wake_one(state);
            return job;
        }

        park(&mut state);
        let must_exit = state.is_closed || state.has_surplus();
        if state.backlog.can_wait() && !state.has_standby && !must_exit {
            stand_by(&mut state);
        }
    }
}

fn park<T>(state: &mut MutexGuard<'_, State<T>>) {
    let id = std::thread::current().id();
    state.idle.push_back(std::thread::current());
    // Loop, because `park` can return spuriously.
    while state.is_idle(id) {
        MutexGuard::unlocked(state, std::thread::park);
    }
    state.is_waking = false;
}

/// Acts as the standby until this thread is woken, a job is overdue, or jobs are no longer left waiting.
fn stand_by<T>(state: &mut MutexGuard<'_, State<T>>) {
    let id = std::thread::current().id();
    state.idle.push_front(std::thread::current());
    state.has_standby = true;

    loop {
        let position = state.backlog.end();
        state.was_standby_needed = false;
        MutexGuard::unlocked(state, || std::thread::park_timeout(STANDBY_INTERVAL));
        if !state.is_idle(id) {
            state.is_waking = false;
            break;
        }
        if state.backlog.check_overdue(position) || !state.was_standby_needed {
            state.idle.retain(|idle| idle.id() != id);
            break;
        }
    }
    state.has_standby = false;
}
