//! Repairing and dropping damaged ranges.

use std::sync::atomic::AtomicBool;

use rustix::io::Errno;
use wire::batch::Marker;
use wire::ids::{ProducerEpoch, ProducerId};

use super::damage::{Original, Replica, repair, scrub};
use super::model::transactional;
use super::*;
use crate::log::io::fault::{self, Fault};

fn zeroed(original: &Original, offsets: &[i64]) -> (Replica, Log) {
    let replica = original.copy();
    offsets.iter().for_each(|at| replica.edit(original, *at, |content, batch| content[batch].fill(0)));
    let mut log = replica.open();
    scrub(&mut log);
    (replica, log)
}

pub(super) fn drop_damaged(log: &mut Log) {
    for damage in log.reader().damage() {
        while let Some(mut patch) = log.begin_patch(&damage.offsets, NOW_MS).unwrap() {
            patch.drop_until(patch.wanted().end).unwrap();
            patch.finish().unwrap();
            assert!(log.install_patch(&mut patch).unwrap());
        }
    }
}

#[test]
fn two_damaged_replicas_repair_each_other() {
    let original = Original::new();
    let ((_a, mut a), (_b, mut b)) = (zeroed(&original, &[2, 7, 46]), zeroed(&original, &[3, 47]));
    repair(&mut a, &b).unwrap();
    repair(&mut b, &a).unwrap();
    [a, b].iter().for_each(|log| original.assert_same(log));
}

#[test]
fn a_repair_that_fails_at_any_call_loses_nothing() {
    let original = Original::new();
    for fault in [Fault::Full, Fault::Once(Errno::IO)] {
        for fail_at in 0.. {
            let (mut replica, mut log) = zeroed(&original, &[42]);
            fault::inject(fail_at, fault);
            let result = repair(&mut log, &original.log);
            if fault::clear() <= fail_at {
                assert!(result.is_ok() && fail_at > 20);
                break;
            }
            replica.last_stop.clean = false;
            let mut log = replica.open();
            assert!(original.unreadable(&log).iter().all(|offset| *offset == 42), "{fail_at}");
            repair(&mut log, &original.log).unwrap();
            original.assert_same(&log);
        }
    }
}

/// Repairs `log` from `source` by splitting segments, as is done when the disk has no room to copy a whole
/// segment.
fn repair_in_pieces(log: &mut Log, source: &Log) -> Result<(), CompactionError> {
    static RUN: AtomicBool = AtomicBool::new(false);
    let budget = SplitBudget { piece_bytes: 170, ..super::reclamation::BUDGET };
    let end = source.reader().end_offset();
    for damage in log.reader().damage() {
        let Some(mut patch) = log.begin_patch(&damage.offsets, NOW_MS)? else { continue };
        let batches =
            source.reader().read(patch.wanted().start, 1 << 20, end).map_err(|_| CompactionError::Stopped)?;
        patch.add(batches.read()?, end)?;
        if let Some(mut split) = log.plan_split_for(&patch) {
            assert!(split.prepare(budget, &RUN)?);
            while let Some(piece) = split.next(budget.piece_bytes, &RUN)? {
                assert!(log.install_piece(piece, NOW_MS)?);
            }
        }
        assert!(log.detach_patch(&mut patch)?);
        patch.finish()?;
        assert!(log.install_patch(&mut patch)?);
    }
    Ok(())
}

#[test]
fn a_hole_anywhere_is_repaired_in_pieces() {
    let original = Original::new();
    for offset in (0..47).filter(|offset| offset % 4 != 1) {
        let (replica, mut log) = zeroed(&original, &[offset]);
        repair_in_pieces(&mut log, &original.log).unwrap();
        original.assert_same(&log);
        original.assert_same(&reopen(log, true));
        assert_eq!(replica.check().damage, [], "{offset}");
    }
}

#[test]
fn a_repair_in_pieces_that_fails_at_any_call_loses_nothing() {
    let original = Original::new();
    for (offset, fault) in [(10, Fault::Full), (11, Fault::Once(Errno::IO))] {
        for fail_at in 0.. {
            let (mut replica, mut log) = zeroed(&original, &[offset]);
            fault::inject(fail_at, fault);
            let result = repair_in_pieces(&mut log, &original.log);
            if fault::clear() <= fail_at {
                assert!(result.is_ok() && fail_at > 100, "{fail_at}");
                break;
            }
            replica.last_stop.clean = false;
            let mut log = replica.open();
            assert!(original.unreadable(&log).iter().all(|unreadable| *unreadable == offset), "{fail_at}");
            repair_in_pieces(&mut log, &original.log).unwrap();
            original.assert_same(&log);
            assert_eq!(log.reader().size_bytes(), original.log.reader().size_bytes(), "{fail_at}");
        }
    }
}

#[test]
fn batches_of_another_history_or_behind_a_gap_are_refused() {
    let (_replica, mut log) = zeroed(&Original::new(), &[6]);
    let mut patch = log.begin_patch(&(Offset(6)..Offset(7)), NOW_MS).unwrap().unwrap();
    for (offset, epoch) in [(6, 9), (7, 0)] {
        let mut batch = BatchBuilder::new(Offset(offset)).leader_epoch(LeaderEpoch(epoch));
        batch.append(NOW_MS, None, Some(b"foreign"));
        patch.add(batch.build(), Offset(48)).unwrap();
    }
    patch.finish().unwrap();
    assert!(!log.install_patch(&mut patch).unwrap());
}

/// Drops the damaged records of `replica`, and returns the offsets of the abort markers that it then has.
fn aborts_after_drop(replica: &Replica) -> Vec<i64> {
    let mut log = replica.open();
    scrub(&mut log);
    drop_damaged(&mut log);
    scrub(&mut log);
    let log = reopen(log, true);
    assert_eq!(replica.check().damage, []);
    let aborted = log.reader().aborted_transactions(Offset(0), Offset(48)).unwrap();
    aborted.iter().map(|transaction| transaction.last_offset.0).collect()
}

#[test]
fn dropping_a_marker_keeps_the_outcome_of_its_transaction_if_anything_shows_it() {
    let original = Original::new();
    let replica = original.copy();
    replica.edit(&original, 3, |content, batch| content[batch.start + 30] ^= 1);
    replica.edit(&original, 15, |content, batch| content[batch].fill(0));
    assert_eq!(aborts_after_drop(&replica), [7, 15, 23, 31, 39, 47]);
}

#[test]
fn a_transaction_of_unknown_outcome_is_not_served_and_is_aborted_by_a_drop() {
    let original = Original::new();
    for marker in [3, 7] {
        let replica = original.copy();
        replica.edit(&original, marker, |content, batch| content[batch].fill(0));
        io::remove(&Kind::TransactionIndex.path(replica.home.path(), Offset(0))).unwrap();

        let reader = replica.open().reader();
        let first = Offset(marker - 1);
        assert_eq!(reader.aborted_transactions(Offset(0), first).unwrap(), []);
        let refused = reader.aborted_transactions(Offset(0), Offset(marker));
        assert!(matches!(&refused, Err(ReadError::Damaged(it)) if it.offsets.start == first), "{refused:?}");

        aborts_after_drop(&replica);
        let aborted = replica.open().reader().aborted_transactions(first, Offset(marker)).unwrap();
        assert!(aborted.iter().any(|it| it.first_offset == first), "{aborted:?}");
    }
}

#[test]
fn a_transaction_whose_marker_a_power_loss_may_have_taken_is_aborted() {
    let home = in_memory();
    let mut log = create(&home, LogConfig::default());
    let marker = Marker { committed: false, coordinator_epoch: 0 };
    let marker = BatchBuilder::marker(ProducerId(1), ProducerEpoch(0), marker, NOW_MS);
    log.append_leader(transactional(1, 0, "aborted"), EPOCH, Origin::Client, NOW_MS).unwrap();
    let path = Kind::Log.path(log.folder(), Offset(0));
    let lost = std::fs::read(&path).unwrap().len();
    let lost = lost..lost + marker.len();
    log.append_leader(marker, EPOCH, Origin::Coordinator, NOW_MS).unwrap();
    append(&mut log, &["later"]);
    let directory = log.folder().to_owned();
    drop(log);

    let mut content = std::fs::read(&path).unwrap();
    content[lost].fill(0);
    std::fs::write(&path, content).unwrap();
    io::remove(&Kind::TransactionIndex.path(&directory, Offset(0))).unwrap();
    let mut log = Log::open_replica(&directory, LogConfig::default(), LastStop::default(), NOW_MS).unwrap();
    let truncated = log.truncate_unsynced(EPOCH, 0, NOW_MS).unwrap().unwrap();
    assert_eq!(truncated.markers, [(ProducerId(1), false)]);
    assert_eq!(log.reader().aborted_transactions(Offset(0), Offset(1)).unwrap().len(), 1);
}

#[test]
fn a_truncation_into_damage_keeps_the_committed_offsets_as_damage() {
    let (_replica, mut log) = zeroed(&Original::new(), &[2, 6, 7]);
    assert_eq!(log.truncate_to(Offset(7), NOW_MS).unwrap(), Offset(7));
    assert_eq!(append(&mut log, &["new"]).first_offset, Offset(7));
    let log = reopen(log, false);
    assert_eq!((log.reader().damage().len(), records(&log, 7)), (2, vec!["7=new".to_owned()]));
}

#[test]
fn a_compacted_replica_is_not_damaged_and_can_supply_a_repair() {
    let original = Original::new();
    let ((source, mut compacted), (_replica, mut log)) = (zeroed(&original, &[]), zeroed(&original, &[4]));
    let written =
        compacted.plan_compaction(NOW_MS + 100).unwrap().unwrap().run(1 << 20, &AtomicBool::new(false));
    assert!(compacted.install(written.unwrap(), NOW_MS).unwrap());
    // Compaction's gaps must not count as damage, even though neither the config nor the cleaner checkpoint shows
    // that the source was compacted.
    assert_eq!(source.check().damage, []);
    let mut compacted = source.open();
    scrub(&mut compacted);
    assert_eq!(compacted.reader().damage(), []);

    log.configure(LogConfig { compact: true, ..log.config().clone() });
    repair(&mut log, &compacted).unwrap();
    assert_eq!(records(&log, 4), records(&original.log, 6));
}
