//! Tests the choice of a log directory for new logs.

use std::collections::BTreeMap;

use crate::support::*;
use storage::{LogConfig, Placement};

#[tokio::test]
async fn concurrently_created_logs_are_spread_over_directories() {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let manager = start(&folders.each_ref().map(|folder| folder.path())).await;
    let mut creating = tokio::task::JoinSet::new();
    for number in 0..12 {
        let (manager, partition) = (manager.clone(), partition(&format!("topic-{number}")));
        creating.spawn(async move { manager.create(&partition, Placement::Any, LogConfig::default()).await });
    }
    let mut counts = BTreeMap::new();
    while let Some(created) = creating.join_next().await {
        *counts.entry(created.unwrap().unwrap().directory().to_string()).or_insert(0) += 1;
    }
    assert_eq!(counts.into_values().collect::<Vec<_>>(), [4, 4, 4]);
    // A deleted log no longer counts for placement, even while a handle to it exists.
    let deleted = manager.get(&partition("topic-7").topic_partition).unwrap();
    manager.delete(deleted.topic_partition()).await.unwrap();
    assert_eq!(create(&manager, "next", LogConfig::default()).await.directory(), deleted.directory());
    manager.stop(None).await;
}
