//! Timeouts and cancellation that cost nothing if the work is ready at its first poll.

use std::time::Duration;

/// Returns the result of `work`, or `None` if `interrupt` completes while `work` is still pending.
pub(super) async fn unless<T>(interrupt: impl Future, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        _ = interrupt => None,
    }
}

/// Like Tokio's `sleep`, but the timer starts only at the first poll, and is boxed to keep the caller's future small.
pub(super) async fn lazy_sleep(duration: Duration) {
    Box::pin(tokio::time::sleep(duration)).await;
}
