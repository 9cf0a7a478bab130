//! One coordinator at work: the state machine of a partition that this broker leads.

use std::time::{Duration, Instant};

use coordinator::journal::{CoordinatorShard, Millis};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::clock::Clock;

/// A failed write that no other has followed is reported for this long.
const FAILURE_EXPIRY: Duration = Duration::from_secs(30);

/// A state machine, shared by the requests that go into it and the task that writes for it.
#[derive(Debug)]
pub(super) struct Shard<M> {
    machine: Mutex<M>,
    clock: Clock,
    /// The time and the error of the last write, if it failed.
    failure: Mutex<Option<(Instant, String)>>,
    /// There may be something to write, or an earlier deadline.
    pub(super) stepped: Notify,
    /// There is something to do besides writing.
    pub(super) persister_requests: Notify,
}

impl<M: CoordinatorShard> Shard<M> {
    pub(super) fn new(machine: M, clock: Clock) -> Self {
        Self {
            machine: Mutex::new(machine),
            clock,
            failure: Mutex::default(),
            stepped: Notify::new(),
            persister_requests: Notify::new(),
        }
    }

    pub(super) fn record_write(&self, error: Option<String>) {
        *self.failure.lock() = error.map(|error| (Instant::now(), error));
    }

    /// The reason why it cannot write, if it cannot.
    pub(super) fn failure(&self) -> Option<String> {
        self.failure.lock().clone().filter(|(at, _)| at.elapsed() < FAILURE_EXPIRY).map(|(_, error)| error)
    }

    /// Takes a step. What it wants written is written soon.
    pub(super) fn step<T>(&self, step: impl FnOnce(&mut M, Millis) -> T) -> T {
        let result = self.with(step);
        self.stepped.notify_one();
        result
    }

    /// Takes a step after which nobody needs to look for more to write.
    pub(super) fn with<T>(&self, step: impl FnOnce(&mut M, Millis) -> T) -> T {
        let mut machine = self.machine.lock();
        machine.set_wall_offset(self.clock.wall_offset());
        step(&mut machine, self.clock.now())
    }
}
