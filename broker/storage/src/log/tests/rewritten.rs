//! State that was derived from batches which a compaction or a repair has rewritten since.

use std::fs;

use wire::batch::Marker;
use wire::ids::{ProducerEpoch, ProducerId};

use super::compaction::{compact, config, settle};
use super::damage::{repair, scrub};
use super::model::transactional;
use super::*;

/// Appends a marker that bumps the producer's epoch, so that compaction need not keep its last batch.
fn end(log: &mut Log, producer: i64, committed: bool) -> Offset {
    let marker = Marker { committed, coordinator_epoch: 0 };
    let marker = BatchBuilder::marker(ProducerId(producer), ProducerEpoch(1), marker, NOW_MS);
    log.append_leader(marker, EPOCH, Origin::NextEpoch, NOW_MS).unwrap().first_offset
}

fn begin(log: &mut Log, producer: i64, value: &str) {
    log.append_leader(transactional(producer, 0, value), EPOCH, Origin::Client, NOW_MS).unwrap();
}

/// A value that keeps its segment from being merged with another one.
fn large(key: char) -> String {
    format!("{}{key}", "x".repeat(200))
}

/// The base offset of the second segment of [`spanning`].
const SECOND: Offset = Offset(2);

/// A log with a transaction that begins in its first segment and commits in its second. A later transaction has the
/// same key.
fn spanning(home: &TempDir) -> Log {
    let mut log = create(home, LogConfig { segment_bytes: 1000, ..config() });
    append(&mut log, &[&large('a')]);
    begin(&mut log, 1, "k");
    settle(&mut log);
    end(&mut log, 1, true);
    begin(&mut log, 2, "k");
    end(&mut log, 2, true);
    append(&mut log, &[&large('b')]);
    settle(&mut log);
    log.configure(config());
    log
}

/// Compacts until the first transaction of [`spanning`] has neither its record nor its marker.
fn expire_marker(log: &mut Log) {
    for (round, key) in (0..).zip('c'..='e') {
        append(log, &[&large(key)]);
        settle(log);
        assert!(compact(log, NOW_MS + round * 2000).unwrap());
    }
    assert!(
        records(log, SECOND.0).first().is_some_and(|record| record.starts_with("3=")),
        "the marker stays"
    );
    let snapshot = Producers::load(log.folder(), SECOND).unwrap().unwrap();
    assert_eq!(snapshot.transaction_starts().len(), 1, "the snapshot does not have the transaction");
}

fn compacted(home: &TempDir) -> Log {
    let mut log = spanning(home);
    expire_marker(&mut log);
    log
}

fn restart(log: Log, last_stop: LastStop, change: impl FnOnce(&Path)) -> Log {
    let (dir, config) = (log.folder().to_owned(), log.config().clone());
    log.close().unwrap();
    change(&dir);
    Log::open_replica(&dir, config, last_stop, NOW_MS).unwrap()
}

fn lose_segments(log: Log, base_offsets: &[Offset]) -> Log {
    let last_stop = LastStop { clean: true, offsets: log.reader().offsets() };
    let remove =
        |dir: &Path| base_offsets.iter().for_each(|at| fs::remove_file(Kind::Log.path(dir, *at)).unwrap());
    let log = restart(log, last_stop, remove);
    assert_eq!(log.reader().damage().len(), base_offsets.len());
    log
}

fn assert_none_open(log: Log) {
    assert_eq!(log.reader().first_open_transaction(), None);
    assert_eq!(reopen(log, false).reader().first_open_transaction(), None, "after a restart");
}

#[test]
fn a_repair_reopens_no_compacted_transaction() {
    for is_compacted in [true, false] {
        let (home, other) = (in_memory(), in_memory());
        let mut log = spanning(&home);
        if is_compacted {
            expire_marker(&mut log);
        }
        let source = compacted(&other);
        let mut log = lose_segments(log, &[SECOND]);
        // Remove the first transaction's record, as a repair from a source that is further compacted does.
        let mut remaining = Remaining::among(Offset(0)..SECOND);
        remaining.keep(Offset(0)..Offset(1));
        let mut pruning = log.begin_pruning(Offset(0)).unwrap().unwrap();
        pruning.prune(&remaining).unwrap();
        pruning.finish().unwrap();
        assert!(log.install_patch(&mut pruning).unwrap());

        repair(&mut log, &source).unwrap();
        assert_none_open(log);
    }
}

#[test]
fn a_truncation_reopens_no_compacted_transaction() {
    for offset in [SECOND, Offset(5)] {
        let home = in_memory();
        let mut log = compacted(&home);
        assert_eq!(log.truncate_to(offset, NOW_MS).unwrap(), offset);
        assert_none_open(log);
    }
}

#[test]
fn a_recovery_from_the_first_snapshot_reopens_no_compacted_transaction() {
    let home = in_memory();
    let mut log = spanning(&home);
    log.set_start_offset(SECOND);
    log.reclaim(NOW_MS, false).unwrap();
    assert!(!Kind::Log.path(log.folder(), Offset(0)).exists());
    expire_marker(&mut log);
    let offsets = Offsets { recovery_point: Offset(0), ..log.reader().offsets() };
    assert_none_open(restart(log, LastStop { clean: false, offsets }, |_| {}));
}

#[test]
fn a_rebuilt_or_copied_snapshot_has_no_compacted_transaction() {
    let home = in_memory();
    let mut log = compacted(&home);
    let third = log.reader().local_segments()[2].offsets.start;
    fs::remove_file(Kind::Snapshot.path(log.folder(), third)).unwrap();
    assert_eq!(log.reader().producers_at(third).unwrap().transaction_starts(), [].into());
    scrub(&mut log);
    assert_eq!(Producers::load(log.folder(), third).unwrap().unwrap().transaction_starts(), [].into());
}

#[test]
fn a_transaction_stays_open_when_retention_has_deleted_its_records() {
    let home = in_memory();
    let mut log = spanning(&home);
    assert!(compact(&mut log, NOW_MS).unwrap());
    let first = log.reader().end_offset();
    begin(&mut log, 3, "open");
    settle(&mut log);
    log.set_start_offset(first.plus(1));
    log.reclaim(NOW_MS, false).unwrap();
    assert_eq!(log.reader().segment_count(), 1);
    assert_eq!(reopen(log, false).reader().first_open_transaction(), Some(first));
}

/// The bytes that this thread reads during `work`.
fn read_bytes(work: impl FnOnce()) -> u64 {
    let total = || {
        let counters = fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse::<u64>().unwrap()
    };
    let before = total();
    work();
    total() - before
}

/// A compacted topic's log: three small segments with a transaction each after the first one, then large ones.
fn long(home: &TempDir) -> Log {
    let mut log = create(home, LogConfig { segment_bytes: 1 << 20, ..config() });
    for producer in 0..4 {
        begin(&mut log, producer, "k");
        end(&mut log, producer, producer % 2 == 0);
        settle(&mut log);
    }
    for _ in 0..200 {
        append(&mut log, &[&"x".repeat(50_000)]);
    }
    settle(&mut log);
    log
}

/// Repairs `log` in the steps of a [`Repairer`](crate::Repairer). Returns the bytes read with the log locked.
fn repair_compacted(log: &mut Log, source: &Log, between: impl Fn(&mut Log)) -> u64 {
    let (source, end) = (source.reader(), source.reader().end_offset());
    let (mut traces, mut locked_bytes) = (None, 0);
    for damage in log.reader().damage() {
        let mut patch = None;
        locked_bytes += read_bytes(|| patch = log.begin_patch(&damage.offsets, NOW_MS).unwrap());
        let mut patch = patch.unwrap();
        patch.add(source.read(damage.offsets.start, 1000, end).unwrap().read().unwrap(), end).unwrap();
        if let Some(found) = patch.find_superseded(end, &mut traces).unwrap() {
            patch.remove_superseded(&found).unwrap();
        }
        patch.finish().unwrap();
        between(log);
        locked_bytes += read_bytes(|| assert!(log.install_patch(&mut patch).unwrap()));
    }
    assert_eq!(log.reader().damage(), []);
    locked_bytes
}

#[test]
fn a_repair_reads_the_later_log_once_and_not_while_it_is_locked() {
    let other = in_memory();
    let source = long(&other);
    let size_bytes = source.reader().size_bytes();
    for (lost, is_tainted, is_compacted) in
        [(1, false, false), (3, false, false), (1, true, false), (1, false, true)]
    {
        let home = in_memory();
        let mut log = lose_segments(long(&home), &[2, 4, 6].map(Offset)[..lost]);
        if is_tainted {
            log.shared.write().damage.taint(&(Offset(2)..Offset(4)));
        }
        if is_compacted {
            let end = log.reader().end_offset();
            log.shared.write().first_dirty = end;
        }
        let mut locked_bytes = 0;
        let all_bytes = read_bytes(|| locked_bytes = repair_compacted(&mut log, &source, |_| {}));
        assert!(all_bytes < size_bytes * 13 / 10, "{lost} {is_tainted}: {all_bytes} of {size_bytes}");
        assert!(locked_bytes < size_bytes / 50, "{lost} {is_tainted}: {locked_bytes} of {size_bytes}");
    }
}

#[test]
fn a_repair_keeps_the_state_of_batches_that_were_appended_during_its_replay() {
    let (home, other) = (in_memory(), in_memory());
    let mut log = lose_segments(long(&home), &[Offset(2)]);
    log.shared.write().damage.taint(&(Offset(2)..Offset(4)));
    let first = log.reader().end_offset();
    repair_compacted(&mut log, &long(&other), |log| {
        begin(log, 7, "open");
        settle(log);
        begin(log, 8, "aborted");
        end(log, 8, false);
    });
    assert_eq!(log.reader().first_open_transaction(), Some(first));
    assert_eq!(log.reader().aborted_transactions(first, first.plus(3)).unwrap().len(), 1);
    assert_eq!(reopen(log, false).reader().first_open_transaction(), Some(first));
}
