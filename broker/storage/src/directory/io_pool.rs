//! Threads that do a log directory's I/O: a directory that hangs blocks its own threads and no others.

use std::collections::VecDeque;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::io_times::{Histogram, JobTimes};
use crate::activity::Activity;

/// A piece of work for one of the threads.
pub(crate) type Job = Box<dyn FnOnce() + Send>;

/// Room for one operation that waits or runs; given back on drop.
pub(crate) type Slot = OwnedSemaphorePermit;

/// A FIFO queue and its threads. It is bounded by slots, of which each submitter holds one.
#[derive(Debug)]
pub(crate) struct IoPool {
    queue: Arc<Queue>,
    slots: Arc<Semaphore>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

#[derive(Default)]
struct Queue {
    jobs: Mutex<Jobs>,
    added: Condvar,
    activity: Activity,
    times: Histogram,
}

#[derive(Default)]
struct Jobs {
    waiting: VecDeque<Job>,
    closed: bool,
}

impl IoPool {
    pub(crate) fn start(name: &str, threads: usize, slots: usize) -> io::Result<Self> {
        let queue = Arc::new(Queue::default());
        let start = |_| {
            let queue = Arc::clone(&queue);
            std::thread::Builder::new().name(name.to_owned()).spawn(move || queue.work())
        };
        let threads = (0..threads).map(start).collect::<io::Result<_>>()?;
        Ok(Self { queue, slots: Arc::new(Semaphore::new(slots)), threads: Mutex::new(threads) })
    }

    /// The threads that are running a job.
    pub(crate) fn activity(&self) -> &Activity {
        &self.queue.activity
    }

    pub(super) fn times(&self) -> JobTimes {
        self.queue.times.snapshot()
    }

    /// Waits for room; `None` once the pool is closed.
    pub(crate) async fn slot(&self) -> Option<Slot> {
        Arc::clone(&self.slots).acquire_owned().await.ok()
    }

    /// Queues a job. False when the pool is closed; the job is dropped then.
    pub(crate) fn push(&self, job: Job) -> bool {
        let mut jobs = self.queue.lock();
        if jobs.closed {
            return false;
        }
        jobs.waiting.push_back(job);
        drop(jobs);
        self.queue.added.notify_one();
        true
    }

    /// Takes no more jobs; the threads do those that wait, and end.
    pub(crate) fn close(&self) {
        self.slots.close();
        self.queue.lock().closed = true;
        self.queue.added.notify_all();
    }

    /// Waits until a closed pool's threads have ended.
    pub(crate) fn join(&self) {
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            if thread.join().is_err() {
                tracing::error!("a thread of a log directory panicked");
            }
        }
    }
}

impl Drop for IoPool {
    fn drop(&mut self) {
        self.close();
    }
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Jobs> {
        self.jobs.lock()
    }

    fn work(&self) {
        while let Some(job) = self.next() {
            let began = Instant::now();
            // The caller gets no result. The thread survives, because the pool is small.
            if self.activity.track(|| std::panic::catch_unwind(AssertUnwindSafe(job))).is_err() {
                tracing::error!("an operation on a log directory panicked");
            }
            self.times.observe(began.elapsed());
        }
    }

    fn next(&self) -> Option<Job> {
        let mut jobs = self.lock();
        loop {
            if let Some(job) = jobs.waiting.pop_front() {
                return Some(job);
            }
            if jobs.closed {
                return None;
            }
            self.added.wait(&mut jobs);
        }
    }
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let jobs = self.lock();
        f.debug_struct("Queue").field("waiting", &jobs.waiting.len()).field("closed", &jobs.closed).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_job_that_panics_takes_no_thread_with_it() {
        let io_pool = IoPool::start("test", 1, 1).unwrap();
        assert!(io_pool.push(Box::new(|| panic!("as meant"))));
        let (done, wait) = mpsc::channel();
        assert!(io_pool.push(Box::new(move || done.send(()).unwrap())));
        wait.recv().unwrap();
        io_pool.close();
        io_pool.join();
    }
}
