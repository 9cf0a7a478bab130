use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;

use proptest::prelude::*;
use rustix::io::Errno;
use wire::batch::{Compression, Marker, Record};
use wire::ids::{ProducerEpoch, ProducerId};

use super::model::transactional;
use super::*;
use crate::log::io::fault::{self, Fault};

pub(super) fn config() -> LogConfig {
    let config = LogConfig { segment_bytes: 500, index_interval_bytes: 100, ..LogConfig::default() };
    LogConfig { compact: true, delete: false, delete_retention_ms: 1_000, ..config }
}

pub(super) fn compact(log: &mut Log, now_ms: i64) -> Result<bool, CompactionError> {
    let Some(plan) = log.plan_compaction(now_ms)? else { return Ok(false) };
    let compacted = plan.run(1 << 20, &AtomicBool::new(false))?;
    Ok(log.install(compacted, now_ms)?)
}

/// Makes the whole log eligible for compaction.
pub(super) fn settle(log: &mut Log) {
    log.roll(NOW_MS).unwrap();
    let reader = log.reader();
    reader.set_high_watermark(reader.end_offset());
}

/// The records that a `read_committed` consumer gets.
pub(super) fn committed(log: &Log) -> Vec<Record> {
    let reader = log.reader();
    let end_offset = reader.end_offset();
    let aborted = reader.aborted_transactions(reader.start_offset(), end_offset).unwrap();
    let mut from = reader.start_offset();
    let mut found = Vec::new();
    while from < end_offset {
        let bytes = reader.read(from, 1 << 20, end_offset).unwrap().read().unwrap();
        for batch in Batches::new(bytes).map(Result::unwrap) {
            batch.verify_crc().unwrap();
            let header = batch.header;
            let is_aborted = aborted.iter().any(|transaction| {
                transaction.producer_id == header.producer_id
                    && (transaction.first_offset..transaction.last_offset).contains(&header.base_offset)
            });
            if !header.attributes.is_control() && !is_aborted {
                found.extend(batch.records(1 << 20).unwrap());
            }
            from = header.next_offset();
        }
    }
    found
}

/// The latest value of each key in the log.
pub(super) fn table(log: &Log) -> BTreeMap<Bytes, (Offset, Bytes)> {
    let mut table = BTreeMap::new();
    for record in committed(log) {
        match record.value {
            Some(value) => drop(table.insert(record.key.unwrap(), (record.offset, value))),
            None => drop(table.remove(&record.key.unwrap())),
        }
    }
    table
}

#[derive(Clone, Debug)]
pub(super) enum Write {
    Put { key: u8, codec: i16 },
    Delete { key: u8 },
    Transaction { keys: Vec<u8>, committed: bool },
}

pub(super) fn write() -> impl Strategy<Value = Write> {
    prop_oneof![
        4 => (0_u8..6, 0_i16..5).prop_map(|(key, codec)| Write::Put { key, codec }),
        1 => (0_u8..6).prop_map(|key| Write::Delete { key }),
        2 => (proptest::collection::vec(0_u8..6, 1..4), any::<bool>())
            .prop_map(|(keys, committed)| Write::Transaction { keys, committed }),
    ]
}

/// Appends `write` to the log, and advances the producer's `sequence`.
pub(super) fn apply(log: &mut Log, write: &Write, sequence: &mut i32) {
    let mut append = |bytes, origin| log.append_leader(bytes, EPOCH, origin, NOW_MS).unwrap();
    match write {
        Write::Put { key, codec } => {
            let mut builder = BatchBuilder::new(Offset(0)).compression(Compression::from_id(*codec).unwrap());
            builder.append(NOW_MS, Some(&[*key]), Some(b"first"));
            builder.append(NOW_MS, Some(&[*key]), Some(b"second"));
            builder.append(NOW_MS, Some(&[key + 1]), Some(b"other"));
            append(builder.build(), Origin::Client);
        }
        Write::Delete { key } => {
            let mut builder = BatchBuilder::new(Offset(0));
            builder.append(NOW_MS, Some(&[*key]), None);
            append(builder.build(), Origin::Client);
        }
        Write::Transaction { keys, committed } => {
            for key in keys {
                append(transactional(1, *sequence, &char::from(*key).to_string()), Origin::Client);
                *sequence += 1;
            }
            let marker = Marker { committed: *committed, coordinator_epoch: 0 };
            append(
                BatchBuilder::marker(ProducerId(1), ProducerEpoch(0), marker, NOW_MS),
                Origin::Coordinator,
            );
        }
    }
}

#[test]
fn records_from_the_future_wait_only_for_a_compaction_lag() {
    for (min_compaction_lag_ms, is_compacted) in [(0, true), (1, false)] {
        let dir = in_memory();
        let mut log = create(&dir, LogConfig { min_compaction_lag_ms, ..config() });
        append(&mut log, &["old1", "new1"]);
        settle(&mut log);
        assert_eq!(compact(&mut log, NOW_MS - 3_600_000).unwrap(), is_compacted);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20))]
    #[test]
    fn a_table_made_from_the_log_stays_the_same(
        rounds in proptest::collection::vec(proptest::collection::vec(write(), 1..25), 1..4),
        pause_ms in 0_i64..3_000,
    ) {
        let dir = in_memory();
        let mut log = create(&dir, config());
        let mut sequence = 0;
        let mut now_ms = NOW_MS;
        for round in rounds {
            round.iter().for_each(|write| apply(&mut log, write, &mut sequence));
            settle(&mut log);
            let before = table(&log);
            let end_offset = log.reader().end_offset();
            compact(&mut log, now_ms).unwrap();
            prop_assert_eq!(log.reader().offsets().first_dirty, end_offset);
            prop_assert_eq!(&table(&log), &before);
            let mut keys: Vec<_> = committed(&log).into_iter().map(|record| record.key).collect();
            keys.sort();
            prop_assert!(keys.is_sorted_by(|a, b| a < b), "{:?}", keys);
            log = reopen(log, now_ms % 2 == 0);
            prop_assert_eq!(&table(&log), &before);
            prop_assert_eq!(log.reader().end_offset(), end_offset);
            now_ms += pause_ms;
        }
    }
}

fn full_log(dir: &TempDir) -> Log {
    let mut log = create(dir, config());
    let mut sequence = 0;
    for round in 0..3 {
        apply(&mut log, &Write::Put { key: round % 3, codec: 0 }, &mut sequence);
        apply(&mut log, &Write::Delete { key: round }, &mut sequence);
        let committed = round % 2 == 0;
        apply(&mut log, &Write::Transaction { keys: vec![1, 4], committed }, &mut sequence);
    }
    settle(&mut log);
    log
}

#[test]
fn tombstones_and_markers_expire() {
    let dir = in_memory();
    let mut log = full_log(&dir);
    let tombstones = |log: &Log| committed(log).iter().filter(|record| record.value.is_none()).count();
    compact(&mut log, NOW_MS).unwrap();
    assert!(tombstones(&log) > 0);
    let sizes: Vec<_> = [500, 1_001, 2_002]
        .map(|after_ms| {
            // A new record makes the log dirty again.
            append(&mut log, &["x"]);
            settle(&mut log);
            assert!(compact(&mut log, NOW_MS + after_ms).unwrap());
            (tombstones(&log), log.reader().size_bytes())
        })
        .into();
    assert!(sizes[0].0 > 0 && sizes[1].0 == 0, "{sizes:?}");
    assert!(sizes[1].1 < sizes[0].1, "{sizes:?}");
}

#[test]
fn a_compaction_that_fails_at_any_call_changes_nothing_or_is_complete() {
    for fault in [Fault::Full, Fault::Once(Errno::NOSPC), Fault::Once(Errno::IO)] {
        let mut fail_at = 0;
        loop {
            let dir = in_memory();
            let mut log = full_log(&dir);
            let before = table(&log);
            fault::inject(fail_at, fault);
            let result = compact(&mut log, NOW_MS);
            let calls = fault::clear();
            if log.poisoned.is_none() {
                assert_eq!(table(&log), before, "{fail_at}: {result:?}");
            }
            assert!(log.poisoned.is_none() || fault != Fault::Full, "{fail_at}: {result:?}");
            let log = reopen(log, false);
            assert_eq!(table(&log), before, "{fail_at}: {result:?}");
            let left_over = io::list(log.folder()).unwrap();
            assert!(
                !left_over.iter().any(|name| name.ends_with("ed") || name.ends_with("swap")),
                "{left_over:?}"
            );
            fail_at += 1;
            if fail_at > calls {
                break;
            }
        }
    }
}

#[test]
fn a_compaction_is_discarded_if_the_log_changed() {
    let dir = in_memory();
    let mut log = full_log(&dir);
    let plan = log.plan_compaction(NOW_MS).unwrap().unwrap();
    assert!(plan.is_due && plan.dirty_ratio == 1.0);
    let compacted = plan.run(1 << 20, &AtomicBool::new(false)).unwrap();
    log.truncate_to(Offset(3), NOW_MS).unwrap();
    let before = table(&log);
    assert!(!log.install(compacted, NOW_MS).unwrap());
    assert_eq!(table(&log), before);
}

#[test]
fn compaction_does_not_hide_damage() {
    let dir = in_memory();
    let log = full_log(&dir);
    let path = names::Kind::Log.path(log.folder(), Offset(0));
    let mut content = std::fs::read(&path).unwrap();
    *content.last_mut().unwrap() ^= 1;
    std::fs::write(&path, &content).unwrap();
    let error =
        log.plan_compaction(NOW_MS).unwrap().unwrap().run(1 << 20, &AtomicBool::new(false)).unwrap_err();
    assert!(matches!(&error, CompactionError::Damaged { path: named, .. } if *named == path), "{error}");
    assert_eq!(std::fs::read(&path).unwrap(), content);
}

#[test]
fn a_log_still_starts_where_compaction_has_left_nothing() {
    let dir = in_memory();
    let mut log = create(&dir, config());
    for _ in 0..40 {
        append(&mut log, &["always the same key"]);
    }
    settle(&mut log);
    assert!(compact(&mut log, NOW_MS).unwrap());
    log.reclaim(NOW_MS, false).unwrap();
    assert_eq!(log.reader().start_offset(), Offset(0));
    assert_eq!(records(&log, 0), ["39=always the same key"]);
}
