//! Tests segment splits and incremental compaction, injecting a failure at each system call.

use std::sync::atomic::AtomicBool;

use proptest::prelude::*;
use quotafs::QuotaDir;
use quotafs::durability::Survives;
use rustix::io::Errno;
use wire::batch::{Batch, Compression, Record};

use super::compaction::{Write, apply, committed, config, table, write};
use super::*;
use crate::log::compaction::Steps;
use crate::log::io::fault::{self, Fault};

const STEP_BYTES: u64 = 1200;
const POLICY: ReclamationPolicy =
    ReclamationPolicy { may_compact: true, is_urgent: true, is_internal: false, block_bytes: 0 };
pub(super) const BUDGET: SplitBudget =
    SplitBudget { piece_bytes: STEP_BYTES, pieces_max: u64::MAX, overhead_bytes: u64::MAX, block_bytes: 0 };
static RUN: AtomicBool = AtomicBool::new(false);

/// A log with all its records in the active segment.
fn written(dir: &TempDir, writes: &[Write], compact: bool) -> Log {
    let mut log = create(dir, LogConfig { segment_bytes: 1 << 20, compact, ..config() });
    let mut sequence = 0;
    writes.iter().for_each(|write| apply(&mut log, write, &mut sequence));
    log.reader().set_high_watermark(log.reader().end_offset());
    log.flush().unwrap();
    log
}

/// Writes that fill more than one filesystem block, mixing unique keys with overwritten ones.
fn writes() -> Vec<Write> {
    let round = |round: u8| {
        let own = 10 + 3 * round;
        let committed = round.is_multiple_of(2);
        let transaction = Write::Transaction { keys: vec![1, own + 2], committed };
        [Write::Put { key: own, codec: 0 }, transaction, Write::Delete { key: round % 3 }]
    };
    (0..11).flat_map(round).collect()
}

fn assert_fits(log: &Log) {
    let names = io::list(log.folder()).unwrap_or_default();
    for name in names.iter().filter(|name| name.ends_with(".log.cleaned")) {
        // Allow 64 extra bytes, because setting a delete horizon can make a batch slightly longer.
        assert!(std::fs::metadata(log.folder().join(name)).unwrap().len() <= STEP_BYTES + 64);
    }
}

fn split(log: &mut Log, mut split: Split) -> Result<(), CompactionError> {
    assert!(split.prepare(BUDGET, &RUN)? && split.is_ready()?);
    while let Some(piece) = split.next(STEP_BYTES, &RUN)? {
        assert_fits(log);
        assert!(log.install_piece(piece, NOW_MS)?);
    }
    Ok(())
}

fn try_and_compact(log: &mut Log, trial: Trial) -> Result<(), CompactionError> {
    let verdict = trial.run(1 << 20, &RUN)?;
    log.plan_after_trial(verdict, NOW_MS)?.map_or(Ok(()), |plan| compact(log, plan))
}

fn compact(log: &mut Log, plan: Compaction) -> Result<(), CompactionError> {
    let mut steps = plan.into_steps(1 << 20, &RUN)?;
    loop {
        match steps.next(room(STEP_BYTES), &RUN)? {
            Step::Written(compacted) => {
                assert_fits(log);
                assert!(log.install(compacted, NOW_MS)?);
            }
            Step::TooLarge(segment) | Step::Shared(segment) => {
                split(log, log.plan_split(segment.base_offset, segment.base_offset, u64::MAX))?
            }
            Step::Done => return Ok(()),
        }
    }
}

/// Splits and compacts the log as on a full disk, until no more space can be freed.
fn reclaim_space(log: &mut Log) -> Result<(), CompactionError> {
    for _ in 0..3 {
        match log.plan_reclamation(POLICY, NOW_MS)? {
            Some(Reclamation::Split(plan)) => split(log, plan)?,
            Some(Reclamation::Compact(trial)) => try_and_compact(log, trial)?,
            None => {}
        }
    }
    Ok(log.remove_deleted(i64::MAX)?)
}

fn recover(log: Log) -> Log {
    let last_stop = LastStop { clean: false, offsets: log.reader().offsets() };
    Log::open_replica(log.folder(), log.config().clone(), last_stop, NOW_MS).unwrap()
}

/// The size of the segment files, which must not hold any batch twice.
fn stored_bytes(log: &Log) -> u64 {
    let names = io::list(log.folder()).unwrap();
    let logs = names.iter().filter(|name| name.ends_with(".log"));
    logs.map(|name| std::fs::metadata(log.folder().join(name)).unwrap().len()).sum()
}

/// Runs `reclaim_space` repeatedly, failing a different system call each time. After each failure, recovers the log
/// as after a crash, and calls `check` both before and after finishing the interrupted work.
fn sweep(prepare: impl Fn(&TempDir) -> Log, check: impl Fn(&Log, bool)) {
    for fail_at in 0.. {
        let dir = in_memory();
        let mut log = prepare(&dir);
        let size_bytes = stored_bytes(&log);
        fault::inject(fail_at, Fault::Once(Errno::IO));
        let _ = reclaim_space(&mut log);
        let calls = fault::clear();
        let mut log = recover(log);
        check(&log, false);
        assert!(stored_bytes(&log) <= size_bytes + 256, "call {fail_at}");
        assert_eq!(log.reader().damage(), [], "call {fail_at}");
        if fail_at >= calls {
            assert!(calls > 100, "{calls}");
            return check(&log, true);
        }
        reclaim_space(&mut log).unwrap();
        check(&log, false);
    }
}

#[test]
fn a_segment_larger_than_a_step_is_compacted_whichever_call_fails() {
    let original = written(&in_memory(), &writes(), true).reader().size_bytes();
    let dir = in_memory();
    let before = table(&written(&dir, &writes(), true));
    sweep(
        |dir| written(dir, &writes(), true),
        |log, is_done| {
            assert_eq!(table(log), before);
            assert!(!is_done || log.reader().size_bytes() < original * 3 / 4);
        },
    );
}

#[test]
fn a_power_loss_during_a_split_or_a_step_keeps_the_table() {
    let source = in_memory();
    let original = written(&source, &writes(), true);
    let before = table(&original);
    let end_offset = original.reader().end_offset();
    let config = original.config();
    let batches = original.reader().read(Offset(0), usize::MAX, end_offset).unwrap().read().unwrap();
    let disk = QuotaDir::builder().quota(64 << 20).power_loss().build().unwrap();
    // Fail only every 11th system call, since trying all would take minutes on FUSE. A prime stride still hits
    // each kind of call.
    for fail_at in (0..).step_by(11) {
        let dir = disk.path().join(format!("t-{fail_at}"));
        let mut log = Log::create(&dir, TOPIC, Offset(0), config.clone(), NOW_MS).unwrap();
        log.append_follower(batches.clone(), EPOCH, NOW_MS).unwrap();
        log.reader().set_high_watermark(end_offset);
        log.flush().unwrap();
        let last_stop = LastStop { clean: false, offsets: log.reader().offsets() };
        fault::inject(fail_at, Fault::Once(Errno::IO));
        let _ = reclaim_space(&mut log);
        let calls = fault::clear();
        disk.crash(if fail_at % 2 == 0 { Survives::Nothing } else { Survives::SomeBlocks(fail_at) }).unwrap();
        drop(log);
        let log = Log::open_replica(&dir, config.clone(), last_stop, NOW_MS).unwrap();
        assert_eq!((table(&log), log.reader().damage()), (before.clone(), Vec::new()), "call {fail_at}");
        if fail_at >= calls {
            return;
        }
    }
}

#[test]
fn deleted_records_leave_their_segment_whichever_call_fails() {
    let writes = [writes(), writes()[..15].to_vec()].concat();
    let prepare = |dir: &TempDir| {
        let mut log = written(dir, &writes, false);
        log.save_start_offset(log.reader().end_offset().plus(-30)).unwrap();
        log
    };
    let dir = in_memory();
    let original = prepare(&dir);
    let (before, start): (Vec<Record>, _) = (committed(&original), original.reader().start_offset());
    sweep(prepare, |log, is_done| {
        assert_eq!((committed(log), log.reader().start_offset()), (before.clone(), start));
        assert!(!is_done || stored_bytes(log) < stored_bytes(&original) / 3);
    });
}

#[test]
fn records_behind_the_last_stable_offset_neither_change_nor_supersede_others() {
    let dir = in_memory();
    let mut log = written(&dir, &writes(), true);
    let stable = log.reader().end_offset();
    let before = table(&log);
    let size_bytes = log.reader().size_bytes();
    for key in [10, 13] {
        apply(&mut log, &Write::Put { key, codec: 0 }, &mut 0);
    }
    let tail = records(&log, stable.0);
    reclaim_space(&mut log).unwrap();
    assert!(log.reader().size_bytes() < size_bytes);
    assert_eq!(records(&log, stable.0), tail);
    log.truncate_to(stable, NOW_MS).unwrap();
    assert_eq!((log.reader().end_offset(), table(&log)), (stable, before));
}

#[test]
fn a_split_that_costs_more_than_it_gains_is_refused() {
    let dir = in_memory();
    let mut log = written(&dir, &writes(), true);
    log.roll(NOW_MS).unwrap();
    let budget = SplitBudget { block_bytes: 4096, ..BUDGET };
    let is_accepted =
        |gain_bytes, budget| log.plan_split(Offset(0), Offset(0), gain_bytes).prepare(budget, &RUN).unwrap();
    assert!(is_accepted(1 << 20, budget));
    assert!(!is_accepted(4096, budget));
    assert!(!is_accepted(1 << 20, SplitBudget { overhead_bytes: 4096, ..budget }));
    assert!(!is_accepted(1 << 20, SplitBudget { pieces_max: 1, ..budget }));
}

/// Compacts in steps, and skips the segments that are too large for one.
fn compact_without_splits(log: &mut Log, plan: Compaction, memory_bytes: usize, now_ms: i64) -> Steps {
    let mut steps = plan.into_steps(memory_bytes, &RUN).unwrap();
    loop {
        match steps.next(room(STEP_BYTES), &RUN).unwrap() {
            Step::Written(compacted) => assert!(log.install(compacted, now_ms).unwrap()),
            Step::TooLarge(segment) | Step::Shared(segment) => steps.skip(segment),
            Step::Done => return steps,
        }
    }
}

#[test]
fn a_skipped_segment_keeps_the_tombstones_that_apply_to_it() {
    let dir = in_memory();
    let mut log = written(&dir, &writes(), true);
    log.roll(NOW_MS).unwrap();
    apply(&mut log, &Write::Delete { key: 10 }, &mut 0);
    super::compaction::settle(&mut log);
    let before = table(&log);

    // Compact twice. The second round runs after the delete horizon set by the first, so it is allowed to remove
    // tombstones.
    for now_ms in [NOW_MS, NOW_MS + 10_000] {
        let plan = log.plan_compaction(now_ms).unwrap().unwrap();
        compact_without_splits(&mut log, plan, 1 << 20, now_ms);
        assert_eq!((table(&log), log.reader().offsets().first_dirty), (before.clone(), Offset(0)));
    }
}

#[test]
fn a_split_behind_deleted_damage_keeps_the_other_records() {
    let dir = in_memory();
    let mut log = written(&dir, &[writes(), writes()].concat(), false);
    let file = DiskFile::open(Kind::Log.path(log.folder(), Offset(0))).unwrap();
    file.write_at(&mut [std::io::IoSlice::new(&[0xff; 8])], 70).unwrap();
    log.save_start_offset(log.reader().end_offset().plus(-60)).unwrap();
    let mut log = reopen(log, true);
    let before = committed(&log);
    let size_bytes = stored_bytes(&log);
    reclaim_space(&mut log).unwrap();
    assert!(stored_bytes(&log) < size_bytes * 2 / 3);
    assert_eq!(committed(&recover(log)), before);
}

#[test]
fn a_marker_stays_while_recovery_would_start_from_a_snapshot_with_its_transaction_open() {
    let dir = in_memory();
    let mut log = with_open_transaction(&dir, &[], &[]);
    log = reopen(log, true);
    let marker = wire::batch::Marker { committed: true, coordinator_epoch: 0 };
    let marker = BatchBuilder::marker(ProducerId(2), wire::ids::ProducerEpoch(0), marker, NOW_MS);
    log.append_leader(marker, EPOCH, Origin::Coordinator, NOW_MS).unwrap();
    append(&mut log, &["newer\u{1}"]);

    // Expire the transactional producer, then add so many producers that snapshots are too large to write on a
    // full disk.
    let days_ms = |days: i64| NOW_MS + days * 86_400_000;
    log.producers.expire(days_ms(2), 86_400_000);
    for round in 1..=3 {
        for producer in 0..100 {
            let id = ProducerId(100 * round + producer);
            let mut batch = BatchBuilder::new(Offset(0)).producer(id, wire::ids::ProducerEpoch(0), 0);
            batch.append(NOW_MS, Some(b"z"), Some(b"value"));
            log.append_leader(batch.build(), EPOCH, Origin::Client, NOW_MS).unwrap();
        }
        log.reader().set_high_watermark(log.reader().end_offset());
        log.roll_to_free_space(NOW_MS).unwrap();
        let plan = log.plan_compaction(days_ms(round)).unwrap().unwrap();
        let compacted = plan.run(1 << 20, &RUN).unwrap();
        assert!(log.install(compacted, NOW_MS).unwrap());
    }

    let reader = recover(log).reader();
    reader.set_high_watermark(reader.end_offset());
    assert_eq!(reader.last_stable_offset(), reader.end_offset());
}

/// Creates a log with the `earlier` writes, an open transaction of producer 2 that writes key 1, and the `later`
/// writes.
fn with_open_transaction(dir: &TempDir, earlier: &[Write], later: &[Write]) -> Log {
    let mut log = create(dir, LogConfig { segment_bytes: 1 << 20, ..config() });
    let mut sequence = 0;
    earlier.iter().for_each(|write| apply(&mut log, write, &mut sequence));
    log.append_leader(super::model::transactional(2, 0, "open\u{1}"), EPOCH, Origin::Client, NOW_MS).unwrap();
    later.iter().for_each(|write| apply(&mut log, write, &mut sequence));
    log.reader().set_high_watermark(log.reader().end_offset());
    log
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20))]
    #[test]
    fn a_coordinators_log_is_compacted_past_an_open_transaction_whatever_its_outcome(
        earlier in proptest::collection::vec(write(), 0..10),
        later in proptest::collection::vec(write(), 60..80),
        committed in any::<bool>(),
    ) {
        let policy = ReclamationPolicy { is_internal: true, ..POLICY };
        let dirs = [in_memory(), in_memory()];
        let mut logs = dirs.each_ref().map(|dir| with_open_transaction(dir, &earlier, &later));
        let Some(Reclamation::Compact(plan)) = logs[0].plan_reclamation(policy, NOW_MS).unwrap() else { panic!("no plan") };
        try_and_compact(&mut logs[0], plan).unwrap();
        prop_assert!(logs[0].reader().size_bytes() < logs[1].reader().size_bytes());
        prop_assert!(logs[0].plan_reclamation(policy, NOW_MS).unwrap().is_none(), "the same records are compacted again");

        let marker = wire::batch::Marker { committed, coordinator_epoch: 0 };
        for log in &mut logs {
            let marker = BatchBuilder::marker(ProducerId(2), wire::ids::ProducerEpoch(0), marker, NOW_MS);
            log.append_leader(marker, EPOCH, Origin::Coordinator, NOW_MS).unwrap();
            super::compaction::settle(log);
        }
        let [compacted, untouched] = logs;
        let mut compacted = recover(compacted);
        prop_assert_eq!(table(&compacted), table(&untouched));
        let plan = compacted.plan_compaction(NOW_MS + 10_000).unwrap().unwrap();
        compact(&mut compacted, plan).unwrap();
        prop_assert_eq!(table(&compacted), table(&untouched));
    }

    #[test]
    fn a_skipped_segment_and_a_small_map_leave_no_later_key_twice(
        later in proptest::collection::vec(write(), 10..40),
        memory_bytes in 50_usize..250,
        now_ms in NOW_MS..NOW_MS + 3000,
    ) {
        let dir = in_memory();
        let mut log = written(&dir, &writes(), true);
        let skipped_end = log.reader().end_offset();
        let mut sequence = log.producers.get(ProducerId(1)).unwrap().last_sequence() + 1;
        for writes in later.chunks(2) {
            super::compaction::settle(&mut log);
            writes.iter().for_each(|write| apply(&mut log, write, &mut sequence));
        }
        super::compaction::settle(&mut log);
        let before = table(&log);

        // The second round comes after the delete horizons that the first has set.
        for now_ms in [NOW_MS, now_ms] {
            let mut next = log.plan_compaction(now_ms).unwrap();
            while let Some(plan) = next {
                let steps = compact_without_splits(&mut log, plan, memory_bytes, now_ms);
                prop_assert_eq!(&table(&log), &before);
                next = steps.finish().and_then(|unread| log.plan_unread(&unread, now_ms).unwrap());
            }
        }
        let later = committed(&log).into_iter().filter(|record| record.offset >= skipped_end);
        let mut keys: Vec<_> = later.map(|record| record.key).collect();
        keys.sort();
        prop_assert!(keys.is_sorted_by(|a, b| a < b), "{:?}", keys);
    }

    #[test]
    fn a_split_changes_no_record_and_steps_keep_the_table(writes in proptest::collection::vec(write(), 20..50)) {
        let dir = in_memory();
        let mut log = written(&dir, &writes, true);
        let all = records(&log, 0);
        let before = table(&log);
        let visible = committed(&log);
        log.roll(NOW_MS).unwrap();
        let plan = log.plan_split(Offset(0), Offset(0), u64::MAX);
        split(&mut log, plan).unwrap();
        prop_assert_eq!((&records(&log, 0), &committed(&log)), (&all, &visible));
        log = reopen(log, true);
        prop_assert_eq!((&records(&log, 0), &committed(&log)), (&all, &visible));
        let plan = log.plan_compaction(NOW_MS).unwrap().unwrap();
        compact(&mut log, plan).unwrap();
        prop_assert_eq!(&table(&log), &before);
        prop_assert_eq!(&table(&recover(log)), &before);
    }
}

/// Appends a batch with a valid checksum whose records cannot be decoded, as Apache Kafka may have stored it.
fn append_undecodable(log: &mut Log, value_bytes: usize) {
    let mut builder = BatchBuilder::new(log.reader().end_offset()).leader_epoch(EPOCH);
    builder.append(NOW_MS, Some(b"key"), Some(&vec![0; value_bytes]));
    let mut batch = Batch::split_from(&mut builder.build()).unwrap();
    batch.header.attributes = batch.header.attributes.with_compression(Compression::Gzip);
    // A new timestamp also gives a new checksum.
    batch.set_create_time(NOW_MS + 1);
    log.append_follower(batch.to_stamped_bytes(), EPOCH, NOW_MS).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]
    #[test]
    fn a_tombstone_stays_behind_a_batch_that_may_have_its_key(
        earlier in proptest::collection::vec(write(), 0..2),
        value_bytes in prop_oneof![1_usize..100, 1000_usize..1500],
        later in proptest::collection::vec(write(), 0..4),
        delete_retention_ms in prop_oneof![Just(0), Just(LogConfig::default().delete_retention_ms)],
        is_in_steps in any::<bool>(),
    ) {
        let dir = in_memory();
        let mut log = create(&dir, LogConfig { segment_bytes: 2000, delete_retention_ms, ..config() });
        let mut sequence = 0;
        earlier.iter().for_each(|write| apply(&mut log, write, &mut sequence));
        append_undecodable(&mut log, value_bytes);
        for write in &later {
            super::compaction::settle(&mut log);
            apply(&mut log, write, &mut sequence);
        }
        let tombstone = log.reader().end_offset();
        apply(&mut log, &Write::Delete { key: 100 }, &mut sequence);

        // The second round comes after the delete horizon that the first has set.
        for now_ms in [NOW_MS, NOW_MS + delete_retention_ms + 1] {
            append(&mut log, &["dirty"]);
            super::compaction::settle(&mut log);
            if is_in_steps {
                let plan = log.plan_compaction(now_ms).unwrap().unwrap();
                compact_without_splits(&mut log, plan, 1 << 20, now_ms);
            } else {
                prop_assert!(super::compaction::compact(&mut log, now_ms).unwrap());
            }
        }
        let mut bytes = log.reader().read(tombstone, 1 << 20, log.reader().end_offset()).unwrap().read().unwrap();
        let header = Batch::split_from(&mut bytes).unwrap().header;
        prop_assert_eq!((header.base_offset, header.record_count), (tombstone, 1));
    }
}

proptest! {
    /// The advice relies on the limit. One that is too high deletes records in vain, and one too low deletes too many.
    #[test]
    fn a_split_is_accepted_up_to_the_announced_limit_and_no_further(
        value_bytes in proptest::collection::vec(prop_oneof![10_usize..100, 400_usize..1200], 2..30),
        index_interval_bytes in prop_oneof![Just(0), Just(1000), Just(LogConfig::default().index_interval_bytes), Just(1 << 30)],
        pieces in 1_u64..12,
        is_short_of_inodes in any::<bool>(),
        is_rolled in any::<bool>(),
        later_max_message_bytes in prop_oneof![Just(100), Just(LogConfig::default().max_message_bytes)],
    ) {
        let dir = in_memory();
        let mut log = create(&dir, LogConfig { index_interval_bytes, ..LogConfig::default() });
        let mut positions = Vec::new();
        for bytes in value_bytes {
            positions.push(log.reader().size_bytes());
            append(&mut log, &[&"x".repeat(bytes)]);
        }
        log.config.max_message_bytes = later_max_message_bytes;
        let budget = if is_short_of_inodes {
            SplitBudget { pieces_max: pieces, ..BUDGET }
        } else {
            SplitBudget { overhead_bytes: pieces * 3 * 4096, block_bytes: 4096, ..BUDGET }
        };
        let while_active = log.movable_bytes(Offset(0), budget).unwrap();
        super::compaction::settle(&mut log);
        let limit = if is_rolled { log.movable_bytes(Offset(0), budget).unwrap() } else { while_active };

        for (offset, position) in (0..).zip(positions).skip(1) {
            let moved_bytes = log.reader().size_bytes() - position;
            let is_accepted = log.plan_split_behind_hole(Offset(0), Offset(offset)).prepare(budget, &RUN).unwrap();
            prop_assert_eq!(is_accepted, moved_bytes <= limit, "{} bytes, with a limit of {}", moved_bytes, limit);
        }
    }
}

const fn room(bytes_max: u64) -> crate::log::StepRoom {
    crate::log::StepRoom { bytes_max, segment_bytes_max: bytes_max, growth_bytes_max: 0 }
}
