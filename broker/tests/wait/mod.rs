//! Waits for conditions, with a deadline.

use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_millis(20);

/// Waits until `condition` holds.
pub(crate) async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    until_some(what, async || condition().await.then_some(())).await;
}

/// Repeats `attempt` until it has a result.
pub(crate) async fn until_some<T>(what: &str, attempt: impl AsyncFnMut() -> Option<T>) -> T {
    until_some_within(TIMEOUT, what, attempt).await
}

/// Like `until_some`, with a custom timeout, which also covers an attempt that hangs.
pub(crate) async fn until_some_within<T>(
    timeout: Duration,
    what: &str,
    mut attempt: impl AsyncFnMut() -> Option<T>,
) -> T {
    let repeat = async {
        loop {
            match attempt().await {
                Some(result) => return result,
                None => tokio::time::sleep(INTERVAL).await,
            }
        }
    };
    tokio::time::timeout(timeout, repeat).await.unwrap_or_else(|_| panic!("timed out waiting until {what}"))
}
