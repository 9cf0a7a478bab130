//! How the log manager handles damage: in the scrubber, in a move between directories, and at start-up.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use crate::support::*;
use storage::{LogConfig, LogManager, PartitionLog, State};
use wire::ids::Offset;

const SEGMENT: &str = "topic-0/00000000000000000000.log";

async fn filled(manager: &LogManager, topic: &str) -> PartitionLog {
    let log = create(manager, topic, LogConfig { segment_bytes: 500_000, ..LogConfig::default() }).await;
    for number in 0..10 {
        append(&log, number, 100_000).await.unwrap();
    }
    log
}

fn damage_second_record(directory: &Path) {
    fs::File::options()
        .write(true)
        .open(directory.join(SEGMENT))
        .unwrap()
        .write_all_at(b"x", 150_000)
        .unwrap();
}

#[tokio::test]
async fn the_scrubber_finds_damage_that_nobody_reads_and_a_restart_remembers_it() {
    let home = tempfile::tempdir().unwrap();
    let manager = start(&[home.path()]).await;
    let log = filled(&manager, "topic").await;
    damage_second_record(home.path());
    manager.configure_scrubber(100 * MIB, Duration::ZERO);
    wait_until("a pass is complete", || manager.scrub_passes() > 0).await;
    manager.stop(None).await;

    let manager = start(&[home.path()]).await;
    let log = manager.get(log.topic_partition()).unwrap();
    let damage = log.damage().remove(0);
    assert_eq!((damage.path, damage.offsets), (home.path().join(SEGMENT), Offset(1)..Offset(2)));
    let before = log.find(Offset(0), 1 << 20, Offset(10), true).await.unwrap();
    assert_eq!(before.size_bytes() as u64, damage.position, "sendfile stops before the damage");
    log.accept_holes().await.unwrap();
    assert_eq!(numbers(&log).await, [0, 2, 3, 4, 5, 6, 7, 8, 9]);
    manager.stop(None).await;
}

#[tokio::test]
async fn a_damaged_log_stays_in_its_directory() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let manager = start(&[from.path(), to.path()]).await;
    let log = filled(&manager, "topic").await;
    damage_second_record(from.path());
    manager.relocate(log.topic_partition(), manager.directories()[1].id.unwrap()).unwrap();
    wait_until("the move ends", || log.has_holes() && manager.futures().is_empty()).await;
    assert_eq!(Some(log.directory()), manager.directories()[0].id);
    manager.stop(None).await;
}

#[tokio::test]
async fn a_log_that_cannot_be_opened_takes_only_itself_offline() {
    let home = tempfile::tempdir().unwrap();
    let manager = start(&[home.path()]).await;
    let (bad, good) = (filled(&manager, "topic").await, filled(&manager, "other").await);
    manager.stop(None).await;
    fs::remove_file(home.path().join(SEGMENT)).unwrap();
    fs::create_dir(home.path().join(SEGMENT)).unwrap();

    let manager = start(&[home.path()]).await;
    let (name, reason) = manager.unopenable().remove(0);
    assert!(name == *bad.topic_partition() && reason.contains(SEGMENT), "{reason}");
    assert_eq!(manager.directories()[0].state, State::Online);
    assert_eq!(numbers(&manager.get(good.topic_partition()).unwrap()).await.len(), 10);
    manager.stop(None).await;
}

#[tokio::test]
async fn damage_to_the_files_of_the_log_directory_costs_no_record() {
    let home = tempfile::tempdir_in("/dev/shm").unwrap();
    let config = storage::StorageConfig { ballast_bytes: 8192, ..config(&[home.path()]) };
    let manager = start_with(config.clone()).await;
    let name = filled(&manager, "topic").await.topic_partition().clone();
    manager.stop(None).await;
    let checkpoints =
        ["recovery-point", "replication", "log-start", "cleaner"].map(|it| format!("{it}-offset-checkpoint"));
    for file in checkpoints.iter().map(String::as_str).chain([".kafka_cleanshutdown", ".plimsoll_ballast"]) {
        for content in [None, Some(""), Some("0\n1\ntop"), Some("\0\0\0\0"), Some("0\n1\ntopic 0 90\n")] {
            let path = home.path().join(file);
            content.map_or_else(|| fs::remove_file(&path), |content| fs::write(&path, content)).unwrap();
            let manager = start_with(config.clone()).await;
            assert_eq!(numbers(&manager.get(&name).unwrap()).await.len(), 10, "{file} {content:?}");
            assert_eq!(manager.directories()[0].ballast_bytes, 8192);
            manager.stop(None).await;
        }
    }
}
