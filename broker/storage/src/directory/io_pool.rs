//! Thread pools for disk I/O. Each log directory has its own pools, so a hung disk blocks only that directory's
//! threads.

mod backlog;
mod deferred;
#[cfg(test)]
mod tests;
mod threads;

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::activity::Activity;
use crate::histogram::{Histogram, JobTimes};
pub(crate) use backlog::JobLength;
use deferred::after_ready_tasks;
use threads::{State, next_job, wake_one};

/// A piece of work for one of the threads.
pub(crate) type Job = Box<dyn FnOnce() + Send>;

/// A job that is queued many times, without an allocation for each.
pub(crate) trait SharedJob: Send + Sync {
    fn run(self: Arc<Self>);
}

enum QueuedJob {
    Once(Job),
    Shared(Arc<dyn SharedJob>),
}

impl QueuedJob {
    fn run(self) {
        match self {
            Self::Once(job) => job(),
            Self::Shared(job) => job.run(),
        }
    }
}

/// A permit for one queued or running operation, released on drop.
pub(crate) type Slot = OwnedSemaphorePermit;

/// A thread pool with a FIFO job queue. Callers acquire a `Slot` before submitting a job, which bounds the queue's
/// length.
#[derive(Debug)]
pub(crate) struct IoPool {
    name: String,
    queue: Arc<Queue>,
    slots: Arc<Semaphore>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// Whether each job runs immediately on the thread that pushes it. This is used in simulations, which start no
    /// threads.
    is_inline: bool,
}

type Jobs = State<QueuedJob>;

#[derive(Default)]
struct Queue {
    jobs: Mutex<Jobs>,
    activity: Activity,
    times: Histogram,
}

/// Returns the number of threads in each of a directory's two pools (read and write). This is `num.io.threads` if it
/// is set. Otherwise the CPU count is divided among the directories, with a minimum of Kafka's default of 8, because
/// a thread that is waiting for a disk uses no CPU.
pub(crate) fn pool_size(configured: Option<usize>, directories: usize) -> usize {
    size_for(configured, directories, std::thread::available_parallelism().map_or(1, usize::from))
}

fn size_for(configured: Option<usize>, directories: usize, cpus: usize) -> usize {
    const THREADS_MAX: usize = 256;
    configured.unwrap_or((cpus / directories.max(1)).max(8)).clamp(1, THREADS_MAX)
}

impl IoPool {
    pub(crate) fn start(name: &str, threads: usize, slots: usize) -> io::Result<Self> {
        let slots = Arc::new(Semaphore::new(slots));
        let is_inline = crate::simulation::is_active();
        let pool = Self {
            name: name.to_owned(),
            queue: Arc::default(),
            slots,
            threads: Mutex::default(),
            is_inline,
        };
        pool.resize(threads)?;
        Ok(pool)
    }

    /// Changes the pool to `wanted` threads. Surplus threads exit after their current job.
    pub(crate) fn resize(&self, wanted: usize) -> io::Result<()> {
        let mut threads = self.threads.lock();
        let mut jobs = self.queue.lock();
        if std::mem::replace(&mut jobs.wanted_threads, wanted) == wanted || jobs.is_closed || self.is_inline {
            return Ok(());
        }
        threads.retain(|thread| !thread.is_finished());
        while jobs.running_threads < wanted {
            let queue = Arc::clone(&self.queue);
            threads.push(std::thread::Builder::new().name(self.name.clone()).spawn(move || queue.work())?);
            jobs.running_threads += 1;
        }
        jobs.wake_all();
        Ok(())
    }

    /// Returns the tracker that measures how long this pool's threads have been blocked on the disk.
    pub(crate) fn activity(&self) -> &Activity {
        &self.queue.activity
    }

    pub(super) fn times(&self) -> JobTimes {
        self.queue.times.snapshot()
    }

    /// Waits for a free slot; `None` once the pool is closed.
    pub(crate) async fn slot(&self) -> Option<Slot> {
        Arc::clone(&self.slots).acquire_owned().await.ok()
    }

    /// Takes a slot without waiting, or returns `None` if none is free. This is for work that can be skipped.
    pub(crate) fn try_slot(&self) -> Option<Slot> {
        Arc::clone(&self.slots).try_acquire_owned().ok()
    }

    /// Queues a job. If the pool is closed, drops the job and returns false.
    pub(crate) fn push(&self, job: Job) -> bool {
        self.enqueue(QueuedJob::Once(job), JobLength::Unknown)
    }

    /// Like [`push`](Self::push), for a job that is queued many times. A short job might not start until the calling
    /// task yields.
    pub(crate) fn push_shared(&self, job: Arc<dyn SharedJob>, length: JobLength) -> bool {
        self.enqueue(QueuedJob::Shared(job), length)
    }

    fn enqueue(&self, job: QueuedJob, length: JobLength) -> bool {
        let mut jobs = self.queue.lock();
        if jobs.is_closed {
            return false;
        }
        if self.is_inline {
            drop(jobs);
            job.run();
            return true;
        }

        jobs.backlog.push(job, length);
        self.wake_for(length, jobs);
        true
    }

    /// Requests a wake-up for work that was added to a waiting job. The caller that pushed the job may have deferred
    /// its own wake-up, and be busy.
    pub(crate) fn wake(&self, length: JobLength) {
        self.wake_for(length, self.queue.lock());
    }

    fn wake_for(&self, length: JobLength, jobs: MutexGuard<'_, Jobs>) {
        match length {
            JobLength::Short => self.defer_wake_up(jobs),
            JobLength::Unknown => wake_one(jobs),
        }
    }

    /// Lets the jobs of all ready tasks on this Tokio worker share one wake-up. A thread that is woken at once often
    /// preempts the worker, runs one job and parks again.
    fn defer_wake_up(&self, mut jobs: MutexGuard<'_, Jobs>) {
        let caller = std::thread::current().id();
        if jobs.deferring.contains(&caller) {
            return;
        }
        jobs.deferring.push(caller);
        drop(jobs);

        let queue = Arc::clone(&self.queue);
        after_ready_tasks(move || {
            let mut jobs = queue.lock();
            jobs.deferring.retain(|thread| *thread != caller);
            wake_one(jobs);
        });
    }

    /// Rejects new jobs. The threads drain the queue and exit.
    pub(crate) fn close(&self) {
        self.slots.close();
        let mut jobs = self.queue.lock();
        jobs.is_closed = true;
        jobs.wake_all();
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
        let mut jobs = self.lock();
        while let Some((job, running)) = next_job(jobs) {
            let began = Instant::now();
            // Catch a job's panic so that the pool does not lose a thread. The job's caller gets no result.
            if self.activity.track(|| std::panic::catch_unwind(AssertUnwindSafe(|| job.run()))).is_err() {
                tracing::error!("an operation on a log directory panicked");
            }
            let took = began.elapsed();
            self.times.observe(took);

            jobs = self.lock();
            jobs.backlog.finish(running, took);
        }
    }
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let jobs = self.lock();
        f.debug_struct("Queue")
            .field("waiting", &jobs.backlog.len())
            .field("closed", &jobs.is_closed)
            .finish()
    }
}
