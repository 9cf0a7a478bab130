//! Runs a callback after the other ready tasks of the current Tokio worker.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

/// Runs `callback` when Tokio would resume a task that yields now: once this worker finds no ready task, or at its
/// next poll for I/O events. It also runs if the runtime stops first. Outside a worker it runs at once, so the caller
/// must hold no lock that it takes.
pub(super) fn after_ready_tasks(callback: impl Fn() + Send + Sync + 'static) {
    let waker = Waker::from(Arc::new(OnDrop(callback)));
    let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
}

/// Waking consumes the waker, so a callback on drop covers both a wake-up and a runtime that discards its wakers.
struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Wake for OnDrop<F> {
    fn wake(self: Arc<Self>) {
        drop(self);
    }
}

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}
