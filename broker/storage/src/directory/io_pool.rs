//! Thread pools for disk I/O. Each log directory has its own pools, so a hung disk blocks only that directory's
//! threads.

use std::collections::VecDeque;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::thread::{JoinHandle, Thread};
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::io_times::{Histogram, JobTimes};
use crate::activity::Activity;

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

#[derive(Default)]
struct Queue {
    jobs: Mutex<Jobs>,
    activity: Activity,
    times: Histogram,
}

#[derive(Default)]
struct Jobs {
    waiting: VecDeque<QueuedJob>,
    closed: bool,
    /// Parked threads. The last one is woken first, because its stack is still in the CPU's cache.
    idle: Vec<Thread>,
    /// Whether a thread has been woken but has not checked the queue yet. No other thread is woken meanwhile; that
    /// thread wakes the next one if jobs remain.
    is_waking: bool,
    running_threads: usize,
    wanted_threads: usize,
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
        if std::mem::replace(&mut jobs.wanted_threads, wanted) == wanted || jobs.closed || self.is_inline {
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
        self.enqueue(QueuedJob::Once(job))
    }

    /// Like [`push`](Self::push), for a job that is queued many times.
    pub(crate) fn push_shared(&self, job: Arc<dyn SharedJob>) -> bool {
        self.enqueue(QueuedJob::Shared(job))
    }

    fn enqueue(&self, job: QueuedJob) -> bool {
        let mut jobs = self.queue.lock();
        if jobs.closed {
            return false;
        }
        if self.is_inline {
            drop(jobs);
            job.run();
            return true;
        }
        jobs.waiting.push_back(job);
        wake_one(jobs);
        true
    }

    /// Rejects new jobs. The threads drain the queue and exit.
    pub(crate) fn close(&self) {
        self.slots.close();
        let mut jobs = self.queue.lock();
        jobs.closed = true;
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
        while let Some(job) = self.next() {
            let began = Instant::now();
            // Catch a job's panic so that the pool does not lose a thread. The job's caller gets no result.
            if self.activity.track(|| std::panic::catch_unwind(AssertUnwindSafe(|| job.run()))).is_err() {
                tracing::error!("an operation on a log directory panicked");
            }
            self.times.observe(began.elapsed());
        }
    }

    fn next(&self) -> Option<QueuedJob> {
        let mut jobs = self.lock();
        loop {
            let is_surplus = jobs.running_threads > jobs.wanted_threads;
            let job = if is_surplus { None } else { jobs.waiting.pop_front() };
            if job.is_some() || is_surplus || jobs.closed {
                jobs.running_threads -= usize::from(job.is_none());
                wake_one(jobs);
                return job;
            }
            let me = std::thread::current();
            let id = me.id();
            jobs.idle.push(me);
            // Loop, because `park` can return spuriously.
            while jobs.idle.iter().any(|idle| idle.id() == id) {
                MutexGuard::unlocked(&mut jobs, std::thread::park);
            }
            jobs.is_waking = false;
        }
    }
}

impl Jobs {
    fn wake_all(&mut self) {
        self.idle.drain(..).for_each(|thread| thread.unpark());
    }
}

/// Wakes an idle thread to run the queued jobs, unless another thread is already waking up. Waking a thread costs
/// more than a small append, so it is cheaper to let that thread take the jobs and wake the next one if needed.
fn wake_one(mut jobs: MutexGuard<'_, Jobs>) {
    if !jobs.is_waking
        && !jobs.waiting.is_empty()
        && let Some(thread) = jobs.idle.pop()
    {
        jobs.is_waking = true;
        drop(jobs);
        thread.unpark();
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
    fn pools_are_sized_from_the_machine_unless_configured() {
        let sizes = [(1, 2), (1, 64), (4, 64), (16, 64)].map(|(dirs, cpus)| size_for(None, dirs, cpus));
        assert_eq!(sizes, [8, 64, 16, 8]);
        assert_eq!([1, 5, 1 << 20].map(|threads| size_for(Some(threads), 4, 64)), [1, 5, 256]);
    }

    #[test]
    fn blocked_jobs_get_a_thread_each_after_every_resize() {
        let io_pool = IoPool::start("test", 2, 1).unwrap();
        for threads in [2, 7, 1, 4].repeat(50) {
            io_pool.resize(threads).unwrap();
            let barrier = Arc::new(std::sync::Barrier::new(threads + 1));
            for barrier in std::iter::repeat_n(Arc::clone(&barrier), threads) {
                assert!(io_pool.push(Box::new(move || _ = barrier.wait())));
            }
            barrier.wait();
        }
        io_pool.close();
        io_pool.join();
        assert_eq!(io_pool.queue.lock().running_threads, 0);
    }

    #[test]
    fn a_thread_survives_a_panicking_job() {
        let io_pool = IoPool::start("test", 1, 1).unwrap();
        assert!(io_pool.push(Box::new(|| panic!("as meant"))));
        let (done, wait) = mpsc::channel();
        assert!(io_pool.push(Box::new(move || done.send(()).unwrap())));
        wait.recv().unwrap();
        io_pool.close();
        io_pool.join();
    }
}
