//! Worker threads for calls that block on the disk or on a fault.
//!
//! Only a few threads (the session threads) read FUSE requests, because the kernel wakes them in rotation and each
//! additional one slows down all requests. A session thread serves a blocking call itself only if another remains
//! free to read requests. Otherwise the call goes to a worker.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// The idle timeout of a worker.
const IDLE: Duration = Duration::from_secs(10);

type Work = Box<dyn FnOnce() + Send>;

/// A thread pool that grows to one thread per blocked call.
#[derive(Debug)]
pub(super) struct Workers {
    shared: Arc<Shared>,
    /// How many more FUSE session threads may enter a blocking call while still leaving one free to read requests.
    permits: AtomicUsize,
}

/// Permission for a session thread to serve a call inline.
#[derive(Debug)]
pub(super) struct InlinePermit<'a>(Option<&'a AtomicUsize>);

impl Drop for InlinePermit<'_> {
    fn drop(&mut self) {
        if let Some(permits) = self.0 {
            permits.fetch_add(1, Ordering::AcqRel);
        }
    }
}

#[derive(Default)]
struct Shared {
    waiting: Mutex<Waiting>,
    more: Condvar,
}

#[derive(Default)]
struct Waiting {
    work: VecDeque<Work>,
    idle_threads: usize,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Workers").finish_non_exhaustive()
    }
}

impl Workers {
    pub(super) fn new(session_threads: usize) -> Self {
        Self { shared: Arc::default(), permits: AtomicUsize::new(session_threads - 1) }
    }

    /// Returns a permit to serve a call on the thread that read it from the FUSE device. Returns `None` if the call
    /// may block and no other thread would be left to read requests.
    pub(super) fn inline_permit(&self, may_block: bool) -> Option<InlinePermit<'_>> {
        if !may_block {
            return Some(InlinePermit(None));
        }
        let taken =
            self.permits.try_update(Ordering::AcqRel, Ordering::Acquire, |permits| permits.checked_sub(1));
        taken.is_ok().then_some(InlinePermit(Some(&self.permits)))
    }

    /// Runs `work` on an idle worker, or on a new one.
    pub(super) fn run(&self, work: impl FnOnce() + Send + 'static) {
        {
            let mut waiting = self.shared.waiting.lock();
            waiting.work.push_back(Box::new(work));
            if waiting.idle_threads >= waiting.work.len() {
                self.shared.more.notify_one();
                return;
            }
        }
        let shared = self.shared.clone();
        let serve = move || shared.serve();
        if let Err(error) = std::thread::Builder::new().name("quotafs-call".to_owned()).spawn(serve) {
            tracing::error!(%error, "cannot start a worker thread: a blocking call delays others");
            let work = self.shared.waiting.lock().work.pop_back();
            work.into_iter().for_each(|work| work());
        }
    }
}

impl Shared {
    fn serve(&self) {
        loop {
            let work = {
                let mut waiting = self.waiting.lock();
                while waiting.work.is_empty() {
                    waiting.idle_threads += 1;
                    let is_over = self.more.wait_for(&mut waiting, IDLE).timed_out();
                    waiting.idle_threads -= 1;
                    if is_over && waiting.work.is_empty() {
                        return;
                    }
                }
                waiting.work.pop_front()
            };
            work.into_iter().for_each(|work| work());
        }
    }
}
