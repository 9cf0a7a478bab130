//! Runs futures in a fixed order. Only requests to the store are ever pending.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use futures::FutureExt as _;
use tokio::runtime::{Builder, EnterGuard, Runtime};

/// Polls `future` once and returns its output. In a simulation, log operations always complete immediately.
pub(crate) fn ready<T>(future: impl Future<Output = T>) -> T {
    future.now_or_never().expect("storage operations complete at once")
}

pub(crate) struct Executor(Runtime);

impl Executor {
    pub(crate) fn new() -> Self {
        // One thread does the store's file operations, in the order of the requests.
        Self(Builder::new_current_thread().enable_time().max_blocking_threads(1).build().unwrap())
    }

    pub(crate) fn enter(&self) -> EnterGuard<'_> {
        self.0.enter()
    }

    /// Runs `future` to completion, then finishes any downloads that it started. It must not depend on a paused
    /// job.
    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        let output = self.0.block_on(future);
        self.finish_requests();
        output
    }

    /// Polls `future` once, then completes the object store requests that it issued.
    pub(crate) fn step<F: Future + ?Sized>(&self, future: Pin<&mut F>) -> Step<F::Output> {
        let polled = future.poll(&mut Context::from_waker(Waker::noop()));
        match (polled, self.finish_requests()) {
            (Poll::Ready(output), _) => Step::Done(output),
            (Poll::Pending, true) => Step::Answered,
            (Poll::Pending, false) => Step::Blocked,
        }
    }

    /// Completes the pending store requests. Returns whether there were any.
    fn finish_requests(&self) -> bool {
        let has_requests = || self.0.metrics().num_alive_tasks() > 0;
        if !has_requests() {
            return false;
        }
        self.0.block_on(async {
            tokio::task::yield_now().await;
            while has_requests() {
                // Wait for the queued file operations. The runtime has only one blocking thread, so this empty task
                // completes after all of them.
                tokio::task::spawn_blocking(|| {}).await.unwrap();
                tokio::task::yield_now().await;
            }
        });
        true
    }
}

pub(crate) enum Step<T> {
    Done(T),
    Answered,
    /// The future is waiting for a lock held by paused background work.
    Blocked,
}
