//! A loaded coordinator: the state machine of one partition that this broker leads.

use std::time::{Duration, Instant};

use coordinator::journal::{CoordinatorShard, Millis};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::clock::Clock;

/// A failed write is reported as a health problem for this long, unless another write follows.
const FAILURE_EXPIRY: Duration = Duration::from_secs(30);

/// A state machine, shared by request handlers and the task that writes its records.
#[derive(Debug)]
pub(super) struct Shard<M> {
    machine: Mutex<M>,
    clock: Clock,
    /// The time and the error of the last write, if it failed.
    failure: Mutex<Option<(Instant, String)>>,
    /// Wakes the writer task: there may be new entries or an earlier deadline.
    pub(super) stepped: Notify,
    /// Wakes the background task, which sends markers or persister requests, or trims the log.
    pub(super) background_work: Notify,
}

impl<M: CoordinatorShard> Shard<M> {
    pub(super) fn new(machine: M, clock: Clock) -> Self {
        Self {
            machine: Mutex::new(machine),
            clock,
            failure: Mutex::default(),
            stepped: Notify::new(),
            background_work: Notify::new(),
        }
    }

    pub(super) fn record_write(&self, error: Option<String>) {
        *self.failure.lock() = error.map(|error| (Instant::now(), error));
    }

    /// The error of the last write, if it failed recently.
    pub(super) fn failure(&self) -> Option<String> {
        self.failure.lock().clone().filter(|(at, _)| at.elapsed() < FAILURE_EXPIRY).map(|(_, error)| error)
    }

    /// Runs `step` on the state machine, and wakes the writer task.
    pub(super) fn step<T>(&self, step: impl FnOnce(&mut M, Millis) -> T) -> T {
        let result = self.with(step);
        self.stepped.notify_one();
        result
    }

    /// Runs `step` on the state machine without waking the writer task. `step` must not queue records or set
    /// deadlines, because the writer would not notice them.
    pub(super) fn with<T>(&self, step: impl FnOnce(&mut M, Millis) -> T) -> T {
        let mut machine = self.machine.lock();
        machine.set_wall_offset(self.clock.wall_offset());
        step(&mut machine, self.clock.now())
    }
}
