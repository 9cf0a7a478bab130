//! A log moves to another directory of its broker while it is in use.

use std::time::Duration;

use crate::support::*;
use quotafs::QuotaDir;
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use storage::{LogConfig, LogManager, Origin, PartitionLog, Placement, RelocateError, State};
use wire::ids::{LeaderEpoch, Offset};

#[tokio::test(flavor = "multi_thread")]
async fn appends_continue_while_a_log_moves() {
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let paths = directories.each_ref().map(|directory| directory.path());
    let manager = start(&paths).await;
    let log = create(&manager, "topic", LogConfig { segment_bytes: MIB, ..LogConfig::default() }).await;
    let ids = manager.directories().iter().map(|directory| directory.id.unwrap()).collect::<Vec<_>>();
    let mut count = 0;
    for to in [ids[1], ids[0], ids[1]] {
        let from = log.directory();
        for _ in 0..50 {
            append(&log, count, 50_000).await.unwrap();
            count += 1;
        }
        manager.relocate(log.topic_partition(), to).unwrap();
        for _ in 0..200 {
            append(&log, count, 1000).await.unwrap();
            count += 1;
        }
        wait_until("the log is there", || log.directory() != from).await;
        assert_eq!(log.directory(), to);
        assert_eq!(numbers(&log).await, (0..count).collect::<Vec<_>>());
    }
    wait_until("the copy is no longer listed", || manager.futures().is_empty()).await;
    manager.stop(None).await;

    let manager = start(&paths).await;
    let log = manager.get(log.topic_partition()).unwrap();
    assert_eq!(log.directory(), ids[1]);
    assert_eq!(numbers(&log).await, (0..count).collect::<Vec<_>>());
    manager.stop(None).await;
}

/// Saturates the first directory with one log. Returns that, and the number of its records.
async fn fill_first_directory(manager: &LogManager) -> (PartitionLog, u64) {
    let placement = Placement::Directory(manager.directories()[0].id.unwrap());
    let log = manager.create(&partition("topic"), placement, LogConfig::default()).await.unwrap();
    let count = fill(&log, 0).await;
    wait_for(manager, 0, State::Saturated).await;
    (log, count)
}

#[tokio::test(flavor = "multi_thread")]
async fn moving_a_log_away_relieves_a_full_directory() {
    let (full, roomy) = (QuotaDir::builder().quota(32 * MIB).build().unwrap(), tempfile::tempdir().unwrap());
    let manager = start(&[full.path(), roomy.path()]).await;
    let [from, to] = [0, 1].map(|index| manager.directories()[index].id.unwrap());
    let (log, count) = fill_first_directory(&manager).await;
    manager.relocate(log.topic_partition(), to).unwrap();
    wait_for(&manager, 0, State::Online).await;
    assert_eq!(log.directory(), to);
    append(&log, count, 1000).await.unwrap();
    assert_eq!(numbers(&log).await, (0..=count).collect::<Vec<_>>());
    let back = manager.relocate(&partition("other").topic_partition, from);
    assert!(matches!(back, Err(RelocateError::UnknownPartition(_))));
    manager.stop(None).await;
}

#[tokio::test]
async fn a_move_that_was_interrupted_leaves_one_log() {
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let paths = directories.each_ref().map(|directory| directory.path());
    let manager = start(&paths).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    append(&log, 0, 1000).await.unwrap();
    log.flush().await.unwrap();
    // Simulate a move interrupted at its last step, when both log directories have a complete copy.
    let (old, new) = (paths[0].join("topic-0"), paths[1].join("topic-0"));
    std::fs::create_dir(&new).unwrap();
    for file in old.read_dir().unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), new.join(file.file_name())).unwrap();
    }
    std::fs::create_dir(paths[1].join("topic-0.0123456789abcdef0123456789abcdef-future")).unwrap();
    append(&log, 1, 1000).await.unwrap();
    manager.stop(None).await;
    drop((manager, log));

    let manager = start(&paths).await;
    let log = manager.get(&partition("topic").topic_partition).unwrap();
    assert_eq!(numbers(&log).await, [0, 1]);
    let is_future = |entry: &std::fs::DirEntry| entry.file_name().to_string_lossy().ends_with("-future");
    let futures = || paths[1].read_dir().unwrap().filter_map(Result::ok).filter(is_future).count();
    wait_until("the other is removed", || !new.exists() && futures() == 0).await;
    assert!(old.exists());
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_resumes_after_a_restart() {
    for (is_clean, topic) in [(true, "topic"), (false, "topic"), (true, &"x".repeat(249))] {
        let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let paths = directories.each_ref().map(|directory| directory.path());
        let manager = start(&paths).await;
        let log = create(&manager, topic, LogConfig { segment_bytes: MIB, ..LogConfig::default() }).await;
        let (from, to) = (
            log.directory(),
            manager.directories().iter().find_map(|d| d.id.filter(|id| *id != log.directory())),
        );
        for number in 0..30 {
            append(&log, number, 100_000).await.unwrap();
        }
        log.flush().await.unwrap();
        // Create an incomplete future log by copying only some of the log's files.
        let copy = paths[1].join(format!("{topic:.213}-0.0123456789abcdef0123456789abcdef-future"));
        std::fs::create_dir(&copy).unwrap();
        for file in ["partition.metadata", "00000000000000000000.log", "00000000000000000010.log"] {
            let _ = std::fs::copy(paths[0].join(format!("{topic}-0")).join(file), copy.join(file));
        }
        if is_clean {
            manager.stop(None).await;
        }
        drop((manager, log));

        let manager = start(&paths).await;
        let log = manager.get(&partition(topic).topic_partition).unwrap();
        wait_until("the log is there", || log.directory() != from).await;
        assert_eq!(Some(log.directory()), to);
        append(&log, 30, 100).await.unwrap();
        assert_eq!(numbers(&log).await, (0..31).collect::<Vec<_>>());
        wait_until("the copy is gone", || !copy.exists() && manager.futures().is_empty()).await;
        manager.stop(None).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_future_log_follows_its_sources_truncation() {
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let paths = directories.each_ref().map(|directory| directory.path());
    let manager = start(&paths).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    let from = log.directory();
    for number in 0..30 {
        append(&log, number, 1000).await.unwrap();
    }
    log.flush().await.unwrap();
    let copy = paths[1].join("topic-0.0123456789abcdef0123456789abcdef-future");
    std::fs::create_dir(&copy).unwrap();
    for file in paths[0].join("topic-0").read_dir().unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), copy.join(file.file_name())).unwrap();
    }
    // Simulate a leader change that replaces the records from offset 20 on.
    log.truncate_to(Offset(20)).await.unwrap();
    for number in 100..115 {
        log.append_leader(batch(number, 1000), LeaderEpoch(2), Origin::Client).await.unwrap();
    }
    manager.stop(None).await;
    drop((manager, log));

    let manager = start(&paths).await;
    let log = manager.get(&partition("topic").topic_partition).unwrap();
    wait_until("the log is there", || log.directory() != from).await;
    assert_eq!(numbers(&log).await, (0..20).chain(100..115).collect::<Vec<_>>());
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_moves_whose_leader_has_written_nothing_yet() {
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let manager = start(&directories.each_ref().map(|directory| directory.path())).await;
    let log = create(&manager, "topic", LogConfig::default()).await;
    append(&log, 0, 100).await.unwrap();
    log.begin_epoch(LeaderEpoch(5)).await.unwrap();
    let from = log.directory();
    let to = manager.directories().iter().find_map(|d| d.id.filter(|id| *id != from)).unwrap();
    manager.relocate(log.topic_partition(), to).unwrap();
    wait_until("the log is there", || log.directory() == to).await;
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(5)));
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_does_not_fit_ends_before_the_target_is_full() {
    let (roomy, small) = (tempfile::tempdir().unwrap(), disk(16 * MIB));
    let manager = start(&[roomy.path(), small.path()]).await;
    manager.hold_return(true);
    let [from, to] = [0, 1].map(|index| manager.directories()[index].id.unwrap());
    let log =
        manager.create(&partition("topic"), Placement::Directory(from), LogConfig::default()).await.unwrap();
    for number in 0..200 {
        append(&log, number, 100_000).await.unwrap();
    }
    manager.relocate(log.topic_partition(), to).unwrap();
    let is_over = || !manager.pace_relocation(log.topic_partition(), storage::Pace::Unlimited);
    wait_until("the move has ended", is_over).await;
    assert_eq!((log.directory(), manager.directories()[1].state), (from, State::Online));
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_moves_away_from_a_disk_that_cannot_sync_it() {
    let disks = [disk(64 * MIB), disk(64 * MIB)];
    let manager = start(&disks.each_ref().map(|disk| disk.path())).await;
    let [from, to] = [0, 1].map(|index| manager.directories()[index].id.unwrap());
    let log =
        manager.create(&partition("topic"), Placement::Directory(from), LogConfig::default()).await.unwrap();
    for number in 0..10 {
        append(&log, number, 1000).await.unwrap();
    }
    let rule = Rule::new("sync", Effect::Errno(ErrorNumber(Errno::IO)));
    disks[0].faults().add(rule.on([Operation::Fsync, Operation::Fdatasync]).at("topic-0/*.log")).unwrap();

    manager.relocate(log.topic_partition(), to).unwrap();
    let is_over = || !manager.pace_relocation(log.topic_partition(), storage::Pace::Unlimited);
    wait_until("the move has ended", is_over).await;
    assert_eq!((log.directory(), manager.directories()[0].state), (to, State::Online));
    assert_eq!(numbers(&log).await, Vec::from_iter(0..10));
    // A failed sync can drop unwritten pages, and a later one then succeeds without them.
    assert!(!disks[0].faults().wait_for_hits("sync", 1, Duration::ZERO), "the move has synced its source");
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_relieves_a_full_directory_that_cannot_rename_its_log() {
    let (full, roomy) = (disk(32 * MIB), tempfile::tempdir().unwrap());
    let manager = start(&[full.path(), roomy.path()]).await;
    let to = manager.directories()[1].id.unwrap();
    let (log, count) = fill_first_directory(&manager).await;
    let rule = Rule::new("full", Effect::Errno(ErrorNumber(Errno::NOSPC)));
    full.faults().add(rule.on([Operation::Rename]).at("topic-0")).unwrap();
    manager.relocate(log.topic_partition(), to).unwrap();
    wait_until("the source is gone", || !full.path().join("topic-0").exists()).await;
    wait_for(&manager, 0, State::Online).await;
    assert!(full.faults().wait_for_hits("full", 1, Duration::ZERO));
    assert_eq!(numbers(&log).await, (0..count).collect::<Vec<_>>());
    manager.stop(None).await;
}
