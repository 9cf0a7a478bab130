//! Tests that appends are applied in call order, as long as the log directory's queue is not full.

use crate::support::*;
use storage::LogConfig;

/// The number of appends, chosen to stay below a log directory's queue limit of 1,024 operations.
const COUNT: u64 = 1000;

#[tokio::test]
async fn appends_that_wait_together_keep_their_order() {
    let folder = tempfile::tempdir().unwrap();
    let manager = start(&[folder.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    let mut appending = tokio::task::JoinSet::new();
    for number in 0..COUNT {
        // The test runtime is single-threaded, so the tasks call `append` in the order in which they are spawned.
        let log = log.clone();
        appending.spawn(async move { append(&log, number, 10).await.unwrap() });
    }
    appending.join_all().await;
    assert!(numbers(&log).await.into_iter().eq(0..COUNT));
    manager.stop(None).await;
}
