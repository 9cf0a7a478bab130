//! Start-up finds two logs of one partition, as after a move that was interrupted in its last step.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use crate::support::*;
use quotafs::QuotaDir;
use quotafs::durability::Survives;
use quotafs::fault::{Effect, ErrorNumber, Operation, Rule};
use rustix::io::Errno;
use storage::{LogConfig, Origin, Placement, State};
use wire::batch::BatchBuilder;
use wire::ids::{LeaderEpoch, Offset, TopicId, TopicIdPartition};

#[tokio::test]
async fn of_two_logs_the_one_with_the_later_epoch_is_used() {
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let paths = directories.each_ref().map(|directory| directory.path());
    let id = partition("topic");
    for (path, epoch, numbers) in [(paths[0], 1, 0..5), (paths[1], 2, 10..12)] {
        let manager = start(&[path]).await;
        let log = manager.create(&id, Placement::Any, LogConfig::default()).await.unwrap();
        for number in numbers {
            log.append_leader(batch(number, 10), LeaderEpoch(epoch), Origin::Client).await.unwrap();
        }
        manager.stop(None).await;
    }
    let manager = start(&paths).await;
    assert_eq!(numbers(&manager.get(&id.topic_partition).unwrap()).await, [10, 11]);
    assert_eq!(manager.strays(|stray| stray.has_records).len(), 1);
    manager.stop(None).await;
}

#[tokio::test]
async fn of_two_equally_long_logs_the_trimmed_one_is_used() {
    let id = partition("topic");
    for starts in [[0, 3], [3, 0]] {
        let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let paths = directories.each_ref().map(|directory| directory.path());
        for (path, start_offset) in paths.into_iter().zip(starts) {
            let manager = start(&[path]).await;
            let log = manager.create(&id, Placement::Any, LogConfig::default()).await.unwrap();
            for number in 0..5 {
                append(&log, number, 10).await.unwrap();
            }
            log.set_high_watermark(Offset(5));
            log.set_start_offset(Offset(start_offset)).await.unwrap();
            manager.stop(None).await;
        }
        let manager = start(&paths).await;
        assert_eq!(manager.get(&id.topic_partition).unwrap().start_offset(), Offset(3), "{starts:?}");
        manager.stop(None).await;
    }
}

/// Leaves a synced log of ten records in `path`, three in a segment if `rolls`.
async fn leave_log(path: &Path, id: &TopicIdPartition, epoch: i32, rolls: bool) {
    let manager = start(&[path]).await;
    let segment_bytes = if rolls { 3500 } else { LogConfig::default().segment_bytes };
    let config = LogConfig { segment_bytes, ..LogConfig::default() };
    let log = manager.create(id, Placement::Any, config).await.unwrap();
    for number in 0..10 {
        log.append_leader(batch(number, 1000), LeaderEpoch(epoch), Origin::Client).await.unwrap();
    }
    log.set_high_watermark(Offset(10));
    manager.stop(None).await;
}

/// Makes the log in `path` look as if it was never synced, and a power loss has zeroed these bytes of its first segment.
fn lose_power(path: &Path, bytes: Range<usize>) {
    for name in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"] {
        std::fs::remove_file(path.join(name)).unwrap();
    }
    zero(path, bytes);
}

fn zero(path: &Path, bytes: Range<usize>) {
    let segment = path.join("topic-0/00000000000000000000.log");
    let mut content = std::fs::read(&segment).unwrap();
    let end = bytes.end.min(content.len());
    content[bytes.start..end].fill(0);
    std::fs::write(segment, content).unwrap();
}

#[tokio::test]
async fn a_power_loss_in_the_last_step_of_a_move_leaves_one_whole_log() {
    let id = partition("topic");
    for bytes in [0..512, 1024..3072, 2048..usize::MAX, 0..usize::MAX] {
        for (source, rolls) in [(0, false), (0, true), (1, false), (1, true)] {
            let case = format!("bytes {bytes:?} in directory {source}, rolls: {rolls}");
            let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
            let paths = directories.each_ref().map(|directory| directory.path());
            for path in paths {
                leave_log(path, &id, 1, rolls).await;
            }
            lose_power(paths[source], bytes.clone());

            for _ in 0..2 {
                let manager = start(&paths).await;
                let log = manager.get(&id.topic_partition).unwrap();
                assert_eq!((log.has_holes(), manager.strays(|_| true).len()), (false, 0), "{case}");
                assert_eq!(numbers(&log).await, Vec::from_iter(0..10), "{case}");
                let is_gone = || paths.iter().any(|path| !path.join("topic-0").exists());
                wait_until("the duplicate is gone", is_gone).await;
                manager.stop(None).await;
            }
        }
    }
}

#[tokio::test]
async fn a_damaged_log_is_not_given_up_for_one_that_differs() {
    let id = partition("topic");
    for difference in ["epoch", "topic", "start", "known damage", "unread damage", "dropped records"] {
        let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let paths = directories.each_ref().map(|directory| directory.path());
        leave_log(paths[0], &id, 1, false).await;
        let topic_id = if difference == "topic" { TopicId::random() } else { id.topic_id };
        let epoch = i32::from(difference != "epoch");
        leave_log(paths[1], &TopicIdPartition { topic_id, ..id.clone() }, epoch, true).await;
        match difference {
            "start" => {
                let manager = start(&paths[..1]).await;
                manager.get(&id.topic_partition).unwrap().set_start_offset(Offset(1)).await.unwrap();
                manager.stop(None).await;
            }
            "known damage" => lose_power(paths[1], 0..512),
            "unread damage" => zero(paths[1], 1024..1536),
            "dropped records" => {
                lose_power(paths[1], 0..512);
                let manager = start(&paths[1..]).await;
                manager.get(&id.topic_partition).unwrap().accept_holes().await.unwrap();
                manager.stop(None).await;
            }
            _ => {}
        }
        lose_power(paths[0], 4096..5120);

        let manager = start(&paths).await;
        let strays = manager.strays(|stray| stray.has_records);
        assert!(manager.get(&id.topic_partition).unwrap().has_holes(), "{difference}");
        assert!(strays.len() == 1 && strays[0].path.starts_with(paths[1]), "{difference}");
        manager.stop(None).await;
    }
}

#[tokio::test]
async fn a_whole_copy_of_a_compacted_log_replaces_its_damaged_source() {
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let paths = directories.each_ref().map(|directory| directory.path());
    let id = partition("topic");
    for path in paths {
        let manager = start(&[path]).await;
        let config = LogConfig { compact: true, segment_bytes: 3500, ..LogConfig::default() };
        let log = manager.create(&id, Placement::Any, config).await.unwrap();
        for offset in (0..20).step_by(2) {
            let mut batch = BatchBuilder::new(Offset(offset)).leader_epoch(LeaderEpoch(1));
            batch.append(storage::now_ms(), Some(b"key"), Some(&[1; 1000]));
            log.append_follower(batch.build(), LeaderEpoch(1)).await.unwrap();
        }
        manager.stop(None).await;
    }
    lose_power(paths[0], 1024..1536);

    let manager = start(&paths).await;
    let log = manager.get(&id.topic_partition).unwrap();
    assert_eq!((log.end_offset(), log.has_holes(), manager.strays(|_| true).len()), (Offset(19), false, 0));
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_is_deleted_only_once_the_other_log_is_synced() {
    for can_sync in [true, false] {
        let (first, second) =
            (QuotaDir::builder().quota(64 * MIB).power_loss().build().unwrap(), tempfile::tempdir().unwrap());
        let paths = [first.path(), second.path()];
        let id = partition("topic");
        for path in paths {
            leave_log(path, &id, 1, false).await;
        }
        // As after a kill: the records are only in the page cache.
        let segment = paths[0].join("topic-0/00000000000000000000.log");
        let content = std::fs::read(&segment).unwrap();
        lose_power(paths[0], 0..usize::MAX);
        first.sync().unwrap();
        std::fs::write(&segment, &content).unwrap();
        if !can_sync {
            let rule = Rule::new("sync", Effect::Errno(ErrorNumber(Errno::IO)));
            first
                .faults()
                .add(rule.on([Operation::Fsync, Operation::Fdatasync]).at("topic-0/*.log"))
                .unwrap();
        }

        let manager = start(&paths).await;
        assert_eq!(manager.directories()[0].state == State::Online, can_sync);
        assert_eq!(manager.strays(|stray| stray.has_records).len(), 0);
        first.crash(Survives::Nothing).unwrap();
        if can_sync {
            assert!(std::fs::read(&segment).unwrap() == content, "no synced copy is left");
        }
        manager.stop(None).await;
        drop(manager);

        first.faults().clear();
        let manager = start(&paths).await;
        let log = manager.get(&id.topic_partition).unwrap();
        assert_eq!((log.end_offset(), log.has_holes()), (Offset(10), false), "{can_sync}");
        manager.stop(None).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_that_cannot_be_renamed_on_a_full_disk_is_deleted() {
    let (first, second) = (tempfile::tempdir().unwrap(), disk(64 * MIB));
    let paths = [first.path(), second.path()];
    let id = partition("topic");
    for path in paths {
        leave_log(path, &id, 1, false).await;
    }
    second.set_quota(64 * MIB - free_bytes(&second)).unwrap();
    let rule = Rule::new("full", Effect::Errno(ErrorNumber(Errno::NOSPC)));
    second.faults().add(rule.on([Operation::Rename]).at("topic-0")).unwrap();
    let manager = start(&paths).await;
    wait_until("the duplicate is gone", || !second.path().join("topic-0").exists()).await;
    assert!(second.faults().wait_for_hits("full", 1, Duration::ZERO));
    manager.stop(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partly_removed_duplicate_does_not_replace_the_log() {
    let (first, second) = (tempfile::tempdir().unwrap(), disk(64 * MIB));
    let paths = [first.path(), second.path()];
    let id = partition("topic");
    for path in paths {
        leave_log(path, &id, 1, true).await;
    }
    // Stop the removal at its first step.
    let rule = Rule::new("remove", Effect::Errno(ErrorNumber(Errno::IO)));
    second.faults().add(rule.on([Operation::Truncate, Operation::Unlink]).at("topic-0*/*.log")).unwrap();
    let manager = start(&paths).await;
    assert!(second.faults().wait_for_hits("remove", 1, Duration::from_secs(60)));
    manager.stop(None).await;
    assert!(!second.path().join("topic-0").exists(), "the rest would be loaded as a log");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_that_opens_late_does_not_replace_the_log_in_use() {
    let (first, second) = (tempfile::tempdir().unwrap(), disk(64 * MIB));
    let (id, last) = (partition("topic"), partition("zzz"));
    leave_log(first.path(), &id, 1, false).await;
    leave_log(second.path(), &id, 2, false).await;
    leave_log(second.path(), &last, 1, false).await;
    let rule = Rule::new("open", Effect::Errno(ErrorNumber(Errno::NFILE)));
    second.faults().add(rule.on([Operation::Open]).at("*-0/*.log")).unwrap();

    let manager = start(&[first.path(), second.path()]).await;
    let used = manager.get(&id.topic_partition).unwrap();
    assert_eq!(used.latest_epoch(), Some(LeaderEpoch(1)));
    second.faults().remove("open");
    wait_until("all logs are open", || manager.get(&last.topic_partition).is_some()).await;
    assert_eq!(manager.get(&id.topic_partition).unwrap().directory(), used.directory());
    assert!(manager.unopened_path(&id.topic_partition).is_some(), "the other log may be the current one");
    manager.stop(None).await;
    assert!(second.path().join("topic-0").exists());
}
