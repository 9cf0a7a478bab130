//! Tests how a running broker handles log files that are deleted, moved or replaced externally.

use std::path::Path;

use crate::support::*;
use storage::{LogConfig, LogManager, PartitionError, PartitionLog, State};

fn small_segments() -> LogConfig {
    LogConfig { segment_bytes: 4000, ..LogConfig::default() }
}

async fn write(log: &PartitionLog, numbers: std::ops::Range<u64>) {
    for number in numbers {
        append(log, number, 1000).await.unwrap();
    }
}

fn folder_of(directory: &Path, log: &PartitionLog) -> std::path::PathBuf {
    directory.join(log.topic_partition().to_string())
}

/// Deletes a directory in one step. A running broker would rewrite the first files while the others are removed.
fn delete_at_once(directory: &Path) {
    let aside = directory.with_file_name("aside");
    std::fs::rename(directory, &aside).unwrap();
    std::fs::remove_dir_all(aside).unwrap();
}

async fn detached(manager: &LogManager, logs: usize) {
    wait_until("the deletion is noticed", || manager.directories()[0].detached_logs == logs).await;
}

async fn restore(manager: &LogManager) {
    for directory in manager.restore().await {
        assert!(
            directory.error.is_none() && directory.logs.iter().all(|(_, log)| log.is_ok()),
            "{directory:?}"
        );
    }
}

/// Restarts, and checks that no record was lost.
async fn restart(manager: &LogManager, directory: &Path, expected: &[(&str, u64)]) {
    manager.stop(None).await;
    let manager = start(&[directory]).await;
    for (topic, count) in expected {
        let log = manager.get(&partition(topic).topic_partition).unwrap();
        assert_eq!(numbers(&log).await, (0..*count).collect::<Vec<_>>(), "{topic}");
    }
    manager.stop(None).await;
}

#[tokio::test]
async fn a_log_without_its_files_takes_nothing_until_they_are_restored() {
    let folder = tempfile::tempdir().unwrap();
    let manager = start(&[folder.path()]).await;
    let victim = create(&manager, "victim", small_segments()).await;
    let bystander = create(&manager, "bystander", small_segments()).await;
    write(&victim, 0..10).await;
    write(&bystander, 0..1).await;
    delete_at_once(&folder_of(folder.path(), &victim));
    detached(&manager, 1).await;
    let refused = append(&victim, 10, 10).await.unwrap_err();
    assert!(
        matches!(&refused, PartitionError::Unavailable(why) if why.state == State::Detached),
        "{refused}"
    );
    assert!(refused.to_string().contains("victim-0"), "{refused}");
    assert_eq!(victim.dependable_directory(), wire::ids::DirectoryId::LOST);
    write(&bystander, 1..2).await;

    restore(&manager).await;
    assert_eq!(manager.directories()[0].detached_logs, 0);
    write(&victim, 10..12).await;
    assert_eq!(numbers(&victim).await, (0..12).collect::<Vec<_>>());
    restart(&manager, folder.path(), &[("victim", 12), ("bystander", 2)]).await;
}

#[tokio::test]
async fn a_deleted_log_does_not_fail_a_full_directory_that_gets_space() {
    let disk = quotafs::QuotaDir::builder().quota(16 * MIB).build().unwrap();
    let manager = start(&[disk.path()]).await;
    let victim = create(&manager, "victim", LogConfig::default()).await;
    let bystander = create(&manager, "bystander", LogConfig::default()).await;
    write(&victim, 0..10).await;
    let count = fill(&bystander, 0).await;
    wait_for(&manager, 0, State::Saturated).await;
    delete_at_once(&folder_of(disk.path(), &victim));
    detached(&manager, 1).await;

    disk.set_quota(64 * MIB).unwrap();
    wait_for(&manager, 0, State::Online).await;
    write(&bystander, count..count + 1).await;
    restore(&manager).await;
    write(&victim, 10..12).await;
    restart(&manager, disk.path(), &[("victim", 12), ("bystander", count + 1)]).await;
}

#[tokio::test]
async fn a_deleted_directory_comes_back_without_a_restart() {
    let above = tempfile::tempdir().unwrap();
    let directory = above.path().join("logs");
    let manager = start(&[&directory]).await;
    let (first, second) = (
        create(&manager, "first", small_segments()).await,
        create(&manager, "second", small_segments()).await,
    );
    write(&first, 0..10).await;
    write(&second, 0..3).await;
    delete_at_once(&directory);
    wait_for(&manager, 0, State::Detached).await;
    append(&first, 10, 10).await.unwrap_err();
    restore(&manager).await;
    assert_eq!(manager.directories()[0].state, State::Online);
    write(&first, 10..11).await;
    restart(&manager, &directory, &[("first", 11), ("second", 3)]).await;
}

#[tokio::test]
async fn files_that_are_moved_back_are_used_again() {
    let above = tempfile::tempdir().unwrap();
    let (directory, elsewhere) = (above.path().join("logs"), above.path().join("elsewhere"));
    let manager = start(&[&directory]).await;
    let log = create(&manager, "topic", small_segments()).await;
    write(&log, 0..10).await;
    std::fs::rename(&directory, &elsewhere).unwrap();
    wait_for(&manager, 0, State::Detached).await;
    std::fs::rename(&elsewhere, &directory).unwrap();
    wait_for(&manager, 0, State::Online).await;

    let segment = folder_of(&directory, &log).join("00000000000000000000.log");
    std::fs::rename(&segment, &elsewhere).unwrap();
    detached(&manager, 1).await;
    std::fs::rename(&elsewhere, &segment).unwrap();
    detached(&manager, 0).await;
    write(&log, 10..11).await;
    restart(&manager, &directory, &[("topic", 11)]).await;
}

/// Deleted files that can be derived from other state, such as indexes, are rebuilt immediately and without delaying
/// requests.
#[tokio::test]
async fn deleted_derived_files_are_rebuilt() {
    let folder = tempfile::tempdir().unwrap();
    let manager =
        start_with(storage::StorageConfig { checkpoint_interval_ms: 100, ..config(&[folder.path()]) }).await;
    let log = create(&manager, "topic", small_segments()).await;
    write(&log, 0..10).await;
    log.flush().await.unwrap();
    let list = |path: &Path| -> Vec<_> {
        let files = path.read_dir().unwrap().map(|entry| entry.unwrap().path());
        files.filter(|path| path.is_file() && path.extension().is_none_or(|kind| kind != "log")).collect()
    };
    let checkpoint = folder.path().join("recovery-point-offset-checkpoint");
    wait_until("the checkpoints are written", || checkpoint.exists()).await;
    let mut files = list(folder.path());
    files.extend(list(&folder_of(folder.path(), &log)));
    files.retain(|file| file.extension().is_none_or(|kind| kind != "snapshot" && kind != "tmp"));
    // Ignore the `plimsoll.rolled.*` file, whose name changes with each segment roll.
    files.retain(|file| !file.to_str().unwrap().contains("plimsoll.rolled."));
    assert!(files.len() > 10, "{files:?}");
    files.iter().for_each(|file| std::fs::remove_file(file).unwrap());
    write(&log, 10..20).await;
    for file in files {
        wait_until(&format!("{} is back", file.display()), || file.exists()).await;
    }
    assert_eq!(manager.directories()[0].detached_logs, 0);
    restart(&manager, folder.path(), &[("topic", 20)]).await;
}
