//! Tests that a crash neither brings back deleted records nor loses live ones.

use std::path::Path;

use crate::support::*;
use storage::LogConfig;
use wire::ids::Offset;

/// The offset that a checkpoint has for `topic`.
fn checkpointed(directory: &Path, checkpoint: &str, topic: &str) -> Option<i64> {
    let text = std::fs::read_to_string(directory.join(checkpoint)).ok()?;
    let entry = text.lines().find_map(|line| line.strip_prefix(&format!("{topic} 0 ")))?;
    entry.parse().ok()
}

#[tokio::test]
async fn a_crash_brings_no_deleted_record_back() {
    let folder = tempfile::tempdir().unwrap();
    let manager = start(&[folder.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    for number in 0..10 {
        append(&log, number, 100).await.unwrap();
    }
    log.set_start_offset(Offset(7)).await.unwrap();
    let is_noted = || checkpointed(folder.path(), "log-start-offset-checkpoint", "topic") == Some(7);
    wait_until("the checkpoint", is_noted).await;
    drop((manager, log));

    let manager = start(&[folder.path()]).await;
    let log = manager.get(&partition("topic").topic_partition).unwrap();
    assert_eq!(numbers(&log).await, [7, 8, 9]);
    manager.stop(None).await;
}

#[tokio::test]
async fn a_recreated_topic_does_not_inherit_checkpoints_after_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let manager = start(&[folder.path()]).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    for number in 0..10 {
        append(&log, number, 100).await.unwrap();
    }
    log.set_start_offset(Offset(7)).await.unwrap();
    let is_noted = || checkpointed(folder.path(), "log-start-offset-checkpoint", "topic") == Some(7);
    wait_until("the checkpoint", is_noted).await;
    manager.delete(log.topic_partition()).await.unwrap();
    drop(log);
    let log = create(&manager, "topic", LogConfig::default()).await;
    assert_eq!(checkpointed(folder.path(), "log-start-offset-checkpoint", "topic"), None);
    for number in 20..23 {
        append(&log, number, 100).await.unwrap();
    }
    drop((manager, log));

    let manager = start(&[folder.path()]).await;
    let log = manager.get(&partition("topic").topic_partition).unwrap();
    assert_eq!(numbers(&log).await, [20, 21, 22]);
    manager.stop(None).await;
}
