//! Fails a request that makes no progress, however long it takes in total.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::Failure;

tokio::task_local! {
    /// The time at which the request that is being polled began, or last received bytes.
    static PROGRESSED_AT: Cell<Instant>;
}

/// Runs `request` until `timeout` passes without a call of [`note_progress`].
pub(super) async fn within<T>(
    timeout: Duration,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let watch = async {
        let mut request = pin!(request);
        loop {
            let since = PROGRESSED_AT.with(Cell::get);
            match timeout_at(since + timeout, &mut request).await {
                Ok(result) => return result,
                Err(_) if PROGRESSED_AT.with(Cell::get) == since => return Err(Failure::TimedOut(timeout)),
                Err(_) => {}
            }
        }
    };
    PROGRESSED_AT.scope(Cell::new(Instant::now()), watch).await
}

/// Records that the request that is being polled has received bytes.
pub(super) fn note_progress() {
    // This fails only outside `within`, where there is no timeout to restart.
    let _ = PROGRESSED_AT.try_with(|at| at.set(Instant::now()));
}
