//! A pool's waiting jobs, and the rule for when they need another thread.

use std::collections::VecDeque;
use std::time::Duration;

/// A short job that takes longer than this has probably waited for the disk.
const SHORT_MAX: Duration = Duration::from_micros(100);

/// The expected duration of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobLength {
    /// About as long as waking a thread takes, such as a small write to the page cache.
    Short,
    Unknown,
}

/// A place in the queue, counted in jobs since the pool started.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position(u64);

/// A job that has left the queue.
#[derive(Debug)]
pub(super) struct Running {
    position: Position,
    length: JobLength,
}

/// A FIFO queue of jobs.
pub(super) struct Backlog<T> {
    waiting: VecDeque<(T, JobLength)>,
    waiting_short: usize,
    /// The number of running short jobs from `counted_from` on. Earlier ones let a job become overdue, so they may be
    /// blocked.
    running_short: usize,
    counted_from: Position,
    started: u64,
    /// Whether the latest short job was slow, or a job has become overdue since.
    is_slow: bool,
}

impl<T> Default for Backlog<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            waiting_short: 0,
            running_short: 0,
            counted_from: Position(0),
            started: 0,
            is_slow: false,
        }
    }
}

impl<T> Backlog<T> {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn push(&mut self, job: T, length: JobLength) {
        self.waiting_short += usize::from(length == JobLength::Short);
        self.waiting.push_back((job, length));
    }

    /// Takes the oldest job. The caller must report its end with [`finish`](Self::finish).
    pub(super) fn start(&mut self) -> Option<(T, Running)> {
        let (job, length) = self.waiting.pop_front()?;
        let position = Position(self.started);
        self.started += 1;
        if length == JobLength::Short {
            self.waiting_short -= 1;
            self.running_short += 1;
        }
        Some((job, Running { position, length }))
    }

    pub(super) fn finish(&mut self, job: Running, took: Duration) {
        if job.length == JobLength::Short {
            self.running_short -= usize::from(job.position.0 >= self.counted_from.0);
            self.is_slow = took > SHORT_MAX;
        }
    }

    /// Whether the waiting jobs can be left to a thread that is already running.
    pub(super) fn can_wait(&self) -> bool {
        self.running_short > 0 && self.waiting_short == self.len() && !self.is_slow
    }

    pub(super) fn end(&self) -> Position {
        Position(self.started + self.len() as u64)
    }

    /// Whether a job before `position` is still waiting. If so, no job can wait until a short one finishes quickly.
    pub(super) fn check_overdue(&mut self, position: Position) -> bool {
        let is_overdue = self.started < position.0;
        if is_overdue {
            self.is_slow = true;
            self.running_short = 0;
            self.counted_from = Position(self.started);
        }
        is_overdue
    }
}

#[cfg(test)]
mod tests {
    use super::JobLength::{Short, Unknown};
    use super::*;

    fn with_first_started(lengths: &[JobLength]) -> Backlog<()> {
        let mut backlog = Backlog::default();
        lengths.iter().for_each(|length| backlog.push((), *length));
        assert!(!backlog.can_wait());
        backlog.start().unwrap();
        backlog
    }

    #[test]
    fn only_short_jobs_wait_and_only_for_short_jobs() {
        assert!(with_first_started(&[Short, Short, Short]).can_wait());
        assert!(!with_first_started(&[Unknown, Short, Short]).can_wait());
        assert!(!with_first_started(&[Short, Short, Unknown]).can_wait());
    }

    #[test]
    fn no_job_waits_while_short_jobs_are_slow() {
        let mut backlog = with_first_started(&[Short; 4]);
        for (took, can_wait) in [(2 * SHORT_MAX, false), (SHORT_MAX, true)] {
            let ((), job) = backlog.start().unwrap();
            backlog.finish(job, took);
            assert_eq!(backlog.can_wait(), can_wait);
        }
    }

    #[test]
    fn jobs_wait_only_once_for_a_blocked_job() {
        let mut backlog = Backlog::default();
        (0..4).for_each(|_| backlog.push((), Short));
        let ((), blocked) = backlog.start().unwrap();
        assert!(backlog.check_overdue(backlog.end()));
        let ((), quick) = backlog.start().unwrap();
        backlog.finish(quick, Duration::ZERO);
        assert!(!backlog.can_wait());

        backlog.start().unwrap();
        backlog.finish(blocked, Duration::MAX);
        assert_eq!(backlog.running_short, 1);
    }

    #[test]
    fn a_job_is_overdue_if_it_waits_from_one_check_to_the_next() {
        let mut backlog = with_first_started(&[Short; 2]);
        let position = backlog.end();
        backlog.push((), Short);
        backlog.start().unwrap();
        assert!(!backlog.check_overdue(position) && backlog.can_wait());
        assert!(backlog.check_overdue(backlog.end()) && !backlog.can_wait());
    }
}
