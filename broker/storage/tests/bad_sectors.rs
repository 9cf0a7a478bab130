//! A read error is damage to the bytes that were read, unless the whole disk has failed.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use quotafs::QuotaDir;
use quotafs::fault::{Effect, ErrorNumber, Only, Operation, Rule};
use rustix::io::Errno;
use storage::log::ReadError;
use storage::{LogConfig, LogManager, PartitionError, PartitionLog, State};
use wire::ids::{Offset, TopicPartition};

use crate::support::*;

const FIRST: &str = "t-0/00000000000000000000.log";
const LAST: &str = "t-0/00000000000000000010.log";
const RECORD_BYTES: u64 = 100_000;

/// A disk with the topic `t`, whose two segments have ten records each, and the topic `other`.
async fn filled_disk() -> QuotaDir {
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "t", LogConfig { segment_bytes: MIB, ..LogConfig::default() }).await;
    for number in 0..20 {
        append(&log, number, RECORD_BYTES as usize).await.unwrap();
    }
    create(&manager, "other", LogConfig::default()).await;
    manager.stop(None).await;
    disk
}

fn fail_reads(disk: &QuotaDir, path: &str, bytes: Range<u64>, errno: Errno) {
    let only = Only { bytes: Some((bytes.start, bytes.end)), ..Only::default() };
    let rule = Rule::new(format!("{path} {}", bytes.start), Effect::Errno(ErrorNumber(errno)));
    disk.faults().add(rule.on([Operation::Read]).at(path).only(only)).unwrap();
}

/// One byte in the middle of a segment's record number `index`.
fn in_record(index: u64) -> Range<u64> {
    let position = index * RECORD_BYTES + RECORD_BYTES / 2;
    position..position + 1
}

async fn restart(disk: &QuotaDir) -> (Arc<LogManager>, PartitionLog) {
    let manager = start(&[disk.path()]).await;
    let log = manager.get(&TopicPartition::new("t", 0)).unwrap();
    (manager, log)
}

async fn scrub(manager: &LogManager) {
    manager.configure_scrubber(1000 * MIB, Duration::ZERO);
    let has_ended = || manager.scrub_passes() > 0 || manager.directories()[0].state != State::Online;
    wait_until("a pass is complete", has_ended).await;
    manager.configure_scrubber(0, Duration::ZERO);
}

async fn assert_others_are_served(manager: &LogManager) {
    assert_eq!(manager.directories()[0].state, State::Online);
    append(&manager.get(&TopicPartition::new("other", 0)).unwrap(), 0, 100).await.unwrap();
}

fn damaged(log: &PartitionLog) -> Vec<(i64, i64)> {
    log.damage().iter().map(|damage| (damage.offsets.start.0, damage.offsets.end.0)).collect()
}

#[tokio::test]
async fn the_scrubber_lists_exactly_the_unreadable_batches_and_a_restart_remembers_them() {
    for errno in [Errno::IO, Errno::UCLEAN, Errno::BADMSG] {
        let disk = filled_disk().await;
        fail_reads(&disk, FIRST, in_record(1), errno);
        fail_reads(&disk, FIRST, in_record(4).start..in_record(7).end, errno);
        let (manager, _) = restart(&disk).await;
        scrub(&manager).await;
        assert_others_are_served(&manager).await;
        manager.stop(None).await;

        let (manager, log) = restart(&disk).await;
        assert_eq!(damaged(&log), [(1, 2), (4, 8)]);
        let first = log.damage().remove(0);
        assert!(first.is_unreadable && first.reason.contains(&errno.to_string()), "{first}");
        for intact in [0, 2, 3, 8, 10] {
            log.read(Offset(intact), 1 << 20, log.end_offset(), true).await.unwrap();
        }
        assert_others_are_served(&manager).await;
        manager.stop(None).await;
    }
}

#[tokio::test]
async fn a_batch_between_bad_pages_is_not_damaged() {
    const PAGE_BYTES: u64 = 4096;
    let disk = disk(64 * MIB);
    let manager = start(&[disk.path()]).await;
    let log = create(&manager, "t", LogConfig::default()).await;
    let value_bytes = PAGE_BYTES as usize - (batch(0, 1000).len() - 1000);
    for number in 0..30 {
        append(&log, number, value_bytes).await.unwrap();
    }
    assert_eq!(log.size_bytes(), 30 * PAGE_BYTES, "each batch has a page");
    manager.stop(None).await;

    for page in [10, 11, 13, 17] {
        fail_reads(&disk, FIRST, page * PAGE_BYTES..page * PAGE_BYTES + 1, Errno::IO);
    }
    let (manager, log) = restart(&disk).await;
    scrub(&manager).await;
    assert_eq!(damaged(&log), [(10, 12), (13, 14), (17, 18)]);
    manager.stop(None).await;
}

#[tokio::test]
async fn a_repair_lists_another_unreadable_range_that_it_meets_in_its_segment() {
    let disk = filled_disk().await;
    let (manager, log) = restart(&disk).await;
    let intact = log.read(Offset(0), 1 << 20, Offset(10), true).await.unwrap().into_bytes();
    let from = |index: usize| intact.slice(index * intact.len() / 10..);
    manager.stop(None).await;

    fail_reads(&disk, FIRST, in_record(1), Errno::IO);
    let header = intact.len() as u64 * 8 / 10;
    fail_reads(&disk, FIRST, header..header + 1, Errno::IO);
    let (manager, log) = restart(&disk).await;
    let error = log.read(Offset(1), 1 << 20, log.end_offset(), true).await.unwrap_err();
    assert!(matches!(error, PartitionError::Read(ReadError::Damaged(_))), "{error}");
    assert_eq!(damaged(&log), [(1, 2)]);

    for (index, left) in [(1, &[(8, 9)][..]), (8, &[])] {
        let mut repair = log.begin_repair(log.damage().remove(0).offsets).await.unwrap().unwrap();
        repair.add(from(index), log.end_offset()).await.unwrap();
        assert!(repair.install().await.unwrap());
        assert_eq!(damaged(&log), left);
        // The new file has other sectors.
        disk.faults().clear();
    }
    assert_eq!(numbers(&log).await, Vec::from_iter(0..20));
    manager.stop(None).await;
}

#[tokio::test]
async fn unreadable_indexes_snapshots_and_checkpoints_cost_no_record() {
    let disk = filled_disk().await;
    for path in
        ["t-0/*index", "t-0/*.snapshot", "t-0/*checkpoint", "t-0/partition.metadata", "re*-checkpoint"]
    {
        fail_reads(&disk, path, 0..MIB, Errno::IO);
    }
    let (manager, log) = restart(&disk).await;
    scrub(&manager).await;
    assert_eq!(numbers(&log).await, Vec::from_iter(0..20));
    assert_eq!(damaged(&log), []);
    assert_others_are_served(&manager).await;
    manager.stop(None).await;
}

#[tokio::test]
async fn unreadable_log_start_offsets_bring_no_deleted_record_back() {
    let disk = filled_disk().await;
    let (manager, log) = restart(&disk).await;
    log.set_start_offset(Offset(3)).await.unwrap();
    manager.stop(None).await;

    fail_reads(&disk, "log-start-offset-checkpoint", 0..1, Errno::IO);
    let manager = start(&[disk.path()]).await;
    assert_eq!(manager.directories()[0].state, State::Offline);
    manager.stop(None).await;

    disk.faults().clear();
    let (manager, log) = restart(&disk).await;
    assert_eq!(numbers(&log).await, Vec::from_iter(3..20));
    manager.stop(None).await;
}

#[tokio::test]
async fn an_unreadable_end_is_damage_after_a_clean_stop_and_its_offsets_are_not_used_again() {
    let disk = filled_disk().await;
    fail_reads(&disk, LAST, in_record(9), Errno::IO);
    let (manager, log) = restart(&disk).await;
    assert_eq!(damaged(&log), [(19, 20)]);
    assert_eq!(append(&log, 20, 100).await.unwrap(), Offset(20));

    disk.faults().clear();
    assert!(log.begin_repair(Offset(19)..Offset(20)).await.unwrap().is_none());
    assert_eq!(numbers(&log).await, Vec::from_iter(0..21));
    manager.stop(None).await;
}

#[tokio::test]
async fn appends_go_on_when_the_last_page_of_a_file_turns_bad() {
    for (suffix, expected) in [("log", &[(19, 20)][..]), ("index", &[]), ("timeindex", &[])] {
        let disk = filled_disk().await;
        let (manager, log) = restart(&disk).await;
        let path = LAST.replace("log", suffix);
        let size_bytes = disk.path().join(&path).metadata().unwrap().len();
        // On a real disk, a write that adds to the page fails with the page's read.
        fail_reads(&disk, &path, size_bytes - 1..size_bytes, Errno::IO);
        let only = Only {
            bytes: Some((size_bytes, size_bytes + 1)),
            file_bytes_min: Some(size_bytes),
            ..Only::default()
        };
        let rule = Rule::new("append", Effect::Errno(ErrorNumber(Errno::IO)));
        disk.faults().add(rule.on([Operation::Write]).at(&path).only(only)).unwrap();

        for number in 20..22 {
            append(&log, number, 10_000).await.unwrap();
        }
        assert_eq!(damaged(&log), expected, "{suffix}");
        assert_others_are_served(&manager).await;
        manager.stop(None).await;
        assert!(disk.faults().wait_for_hits("append", 1, Duration::ZERO), "{suffix}");
        assert!(disk.path().join(".kafka_cleanshutdown").exists(), "{suffix}");

        disk.faults().clear();
        let (manager, log) = restart(&disk).await;
        assert!(log.begin_repair(Offset(19)..Offset(20)).await.unwrap().is_none());
        assert_eq!(numbers(&log).await, Vec::from_iter(0..22));
        manager.stop(None).await;
    }
}

#[tokio::test]
async fn an_unreadable_end_is_never_cut_after_a_crash() {
    let disk = filled_disk().await;
    for file in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"] {
        std::fs::remove_file(disk.path().join(file)).unwrap();
    }
    fail_reads(&disk, LAST, in_record(9), Errno::IO);
    let manager = start(&[disk.path()]).await;
    let (name, reason) = manager.unopenable().remove(0);
    assert!(name.topic.as_str() == "t" && reason.contains(LAST), "{reason}");
    assert_others_are_served(&manager).await;
    manager.stop(None).await;

    disk.faults().clear();
    let (manager, log) = restart(&disk).await;
    assert_eq!(numbers(&log).await, Vec::from_iter(0..20));
    manager.stop(None).await;
}

#[tokio::test]
async fn a_disk_that_fails_every_read_goes_offline_at_the_first_one() {
    // Btrfs answers for small files from memory.
    for file_bytes_min in [0, 2048] {
        let disk = filled_disk().await;
        let (manager, log) = restart(&disk).await;
        let only = Only { file_bytes_min: Some(file_bytes_min), ..Only::default() };
        let rule = Rule::new("dead", Effect::Errno(ErrorNumber(Errno::IO)));
        disk.faults().add(rule.on([Operation::Read]).only(only)).unwrap();
        log.read(Offset(1), 1 << 20, log.end_offset(), true).await.unwrap_err();
        assert_eq!(manager.directories()[0].state, State::Offline);
        assert_eq!(damaged(&log), []);
        manager.stop(None).await;
    }
}
