//! One coordinator at work: the state machine of a partition that this broker leads.

use coordinator::journal::{CoordinatorShard, Millis};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::clock::Clock;

/// A state machine, shared by the requests that go into it and the task that writes for it.
#[derive(Debug)]
pub(super) struct Shard<M> {
    machine: Mutex<M>,
    clock: Clock,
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
            stepped: Notify::new(),
            persister_requests: Notify::new(),
        }
    }

    /// Takes a step. What it wants written is written soon.
    pub(super) fn step<T>(&self, step: impl FnOnce(&mut M, Millis) -> T) -> T {
        let result = self.with(step);
        self.stepped.notify_one();
        result
    }

    /// Takes a step after which nobody needs to look for more to write.
    pub(super) fn with<T>(&self, step: impl FnOnce(&mut M, Millis) -> T) -> T {
        step(&mut self.machine.lock(), self.clock.now())
    }
}
