//! Repairing and dropping damaged ranges.

use std::sync::atomic::AtomicBool;

use rustix::io::Errno;

use super::damage::{Original, Replica, repair, scrub};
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

#[test]
fn dropping_a_marker_keeps_the_outcome_of_its_transaction() {
    let original = Original::new();
    let (replica, mut log) = zeroed(&original, &[3, 4, 15]);
    drop_damaged(&mut log);
    let log = reopen(log, true);
    let mut expected = records(&original.log, 0);
    expected.drain(4..6);
    assert_eq!(records(&log, 0), expected);
    let aborted = |log: &Log| log.reader().aborted_transactions(Offset(0), Offset(48)).unwrap();
    assert_eq!(aborted(&log), aborted(&original.log));
    assert_eq!(replica.check().damage, []);
}

#[test]
fn a_truncation_into_damage_ends_at_an_intact_batch() {
    let (_replica, mut log) = zeroed(&Original::new(), &[2, 6, 7]);
    assert_eq!(log.truncate_to(Offset(7), NOW_MS).unwrap(), Offset(6));
    assert_eq!(append(&mut log, &["new"]).first_offset, Offset(6));
    let log = reopen(log, false);
    assert_eq!((log.reader().damage().len(), records(&log, 6)), (1, vec!["6=new".to_owned()]));
}

#[test]
fn a_compacted_replica_is_not_damaged_and_can_supply_a_repair() {
    let original = Original::new();
    let ((source, mut compacted), (_replica, mut log)) = (zeroed(&original, &[]), zeroed(&original, &[4]));
    let written =
        compacted.plan_compaction(NOW_MS + 100).unwrap().unwrap().run(1 << 20, &AtomicBool::new(false));
    assert!(compacted.install(written.unwrap(), NOW_MS).unwrap());
    // Neither the settings nor the cleaner's checkpoint say any more that it was compacted.
    assert_eq!(source.check().damage, []);
    let mut compacted = source.open();
    scrub(&mut compacted);
    assert_eq!(compacted.reader().damage(), []);

    log.configure(LogConfig { compact: true, ..log.config().clone() });
    repair(&mut log, &compacted).unwrap();
    assert_eq!(records(&log, 4), records(&original.log, 6));
}
