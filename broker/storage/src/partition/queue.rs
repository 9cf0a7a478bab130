//! The ordered queue of one log's operations.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;

use super::Partition;
use crate::directory::{JobLength, SharedJob};
use crate::log::Log;

/// A queued operation. It is passed `None` if the log was deleted or moved before it ran.
pub(super) type Task = Box<dyn FnOnce(&Partition, Option<&mut Log>) + Send>;

/// A log's queue of pending operations. Queuing per log instead of in the thread pool preserves their order, avoids
/// contention for the log's lock, and lets one pool job run several operations.
#[derive(Default)]
pub(super) struct Queue(Mutex<State>);

#[derive(Default)]
struct State {
    waiting: SmallVec<Task, 1>,
    /// Whether a job to drain the queue has been submitted.
    scheduled: bool,
    /// Whether that job is short and has not started, so that its wake-up may still be deferred.
    is_deferred: bool,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Queue").field(&self.lock().waiting.len()).finish()
    }
}

impl Partition {
    /// Queues an operation. The operation is dropped if the log directory closes before it runs.
    pub(super) fn push(self: &Arc<Self>, task: Task, length: JobLength) {
        let mut queue = self.queue.lock();
        queue.waiting.push(task);
        if !std::mem::replace(&mut queue.scheduled, true) {
            queue.is_deferred = length == JobLength::Short;
            drop(queue);
            self.schedule(length);
        } else if queue.is_deferred {
            drop(queue);
            self.directory.writes.wake(length);
        }
    }

    fn schedule(self: &Arc<Self>, length: JobLength) {
        let partition = Arc::clone(self);
        if !self.directory.writes.push_shared(partition, length) {
            let dropped = std::mem::take(&mut *self.queue.lock());
            drop(dropped);
        }
    }
}

impl SharedJob for Partition {
    /// Runs the operations queued so far. Later ones get a new job, so that other logs are not starved.
    fn run(self: Arc<Self>) {
        let tasks = {
            let mut queue = self.queue.lock();
            queue.is_deferred = false;
            std::mem::take(&mut queue.waiting)
        };

        let mut log = self.log();
        for task in tasks {
            // Catch a panic in the task's completion callback, so that it cannot stall the queue. A panic in the log
            // operation itself has already been caught inside the task.
            let work = AssertUnwindSafe(|| task(&self, log.as_mut()));
            if std::panic::catch_unwind(work).is_err() {
                tracing::error!(path = %self.directory.path.display(), "the callback of a log operation panicked");
            }
        }
        drop(log);
        let mut queue = self.queue.lock();
        queue.scheduled = !queue.waiting.is_empty();
        if queue.scheduled {
            drop(queue);
            self.schedule(JobLength::Unknown);
        }
    }
}
