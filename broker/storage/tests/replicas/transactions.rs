//! Transactions whose records or markers are damaged, dropped or deleted.

use super::*;

#[test]
fn records_before_an_undecided_transaction_stay_readable() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(SMALL, false));
    replica.put(&[1]);
    replica.send(2, 0, &[0]);
    replica.end(2, true);
    replica.corrupt(2, |batch| batch.fill(0));
    replica.restart(|_| {});
    assert_eq!(replica.consume(), (vec![0], vec![1, 2]));
}

#[test]
fn a_transaction_is_undecided_when_missing_segments_follow_a_damaged_batch() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(SMALL, false));
    replica.send(2, 0, &[0]);
    replica.put(&[1, 2]);
    replica.end(2, false);
    replica.corrupt(1, |batch| batch[70] ^= 0x10);
    replica.lose(&[(2, "log")]);
    assert_eq!(replica.consume(), (vec![], vec![0, 1, 2, 3]));
}

#[test]
fn a_truncation_behind_a_damaged_commit_marker_hides_no_committed_record() {
    let (machine, _entered) = Machine::enter();
    let replica = Replica::new(&machine, config(LARGE, false));
    replica.send(2, 0, &[0]);
    replica.end(2, true);
    replica.send(2, 1, &[0]);
    replica.send(2, 2, &[0]);
    replica.zero(&[1]);
    ready(replica.log.truncate_to(Offset(3))).unwrap();
    replica.end(2, false);
    assert_eq!(replica.consume(), (vec![], vec![0, 1]));
}

#[test]
fn a_later_abort_hides_no_transaction_whose_marker_went_with_the_last_segment() {
    let (machine, _entered) = Machine::enter();
    let leader = Replica::new(&machine, config(SMALL, false));
    leader.put(&[0]);
    leader.send(2, 0, &[0]);
    leader.end(2, true);
    let replica = leader.copy();
    replica.remove(&[(2, "log")]);
    ready(replica.manager.confirm_removal(replica.log.topic_partition())).unwrap();
    leader.send(2, 1, &[0]);
    leader.end(2, false);
    replica.follow(&leader);
    assert_eq!(replica.consume(), (vec![0], vec![1, 2]));
    replica.repair_from(&leader);
    assert_eq!(replica.visible(5), [0, 1]);
}

#[test]
fn a_marker_in_place_of_dropped_records_shows_no_later_aborted_record() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(LARGE, false));
    replica.send(2, 0, &[0]);
    replica.end(2, true);
    replica.send(2, 1, &[0]);
    replica.send(2, 2, &[0]);
    replica.restart(|_| {});
    replica.zero(&[1, 2]);
    assert_eq!(replica.repair(&[], Unsupplied::Drop).unwrap(), [1, 2]);
    replica.end(2, false);
    assert_eq!(replica.visible(5), NONE);
}

#[test]
fn a_marker_that_another_replica_made_up_shows_no_later_aborted_record() {
    let (machine, _entered) = Machine::enter();
    let mut source = Replica::new(&machine, config(LARGE, false));
    source.send(2, 0, &[0]);
    source.send(3, 0, &[0]);
    source.send(2, 1, &[0, 1]);
    let replica = source.copy();
    source.corrupt(1, |batch| batch.fill(0));
    source.crash(|_| {});
    source.repair(&[], Unsupplied::Drop).unwrap();
    replica.zero(&[1]);
    replica.repair_from(&source);
    replica.end(2, false);
    assert_eq!(replica.visible(5), NONE);
}

#[test]
fn a_dropped_abort_marker_stays_where_the_aborted_records_are_not_compacted() {
    let (machine, _entered) = Machine::enter();
    let source = Replica::new(&machine, config(SMALL, true));
    source.send(2, 0, &[9]);
    source.end(2, false);
    source.put(&[1, 2]);
    source.send(2, 1, &[9]);
    source.end(2, true);
    let replica = source.copy();
    source.compact();
    source.zero(&[1]);
    assert_eq!(source.repair(&[], Unsupplied::Drop).unwrap(), [0, 1]);
    replica.zero(&[1]);
    replica.repair_from(&source);
    assert_eq!(replica.visible(6), [2, 3, 4]);
}

#[test]
fn a_repair_corrects_the_aborts_of_later_segments_that_have_no_snapshot() {
    let (machine, _entered) = Machine::enter();
    let source = Replica::new(&machine, config(SMALL, false));
    source.send(2, 0, &[0]);
    source.put(&[0, 1]);
    source.end(2, false);
    source.put(&[2]);
    let mut replica = source.copy();
    replica.lose(&[(0, "log"), (2, "snapshot")]);
    assert_eq!(replica.consume(), (vec![2, 4], vec![0, 1]));
    replica.repair_from(&source);
    assert_eq!(replica.visible(5), [1, 2, 4]);
}

#[test]
fn a_confirmed_removal_of_all_segments_leaves_no_transaction_open() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(SMALL, false));
    replica.send(2, 0, &[0]);
    replica.restart(|_| {});
    replica.end(2, true);
    replica.remove(&[(0, "log")]);
    ready(replica.manager.confirm_removal(replica.log.topic_partition())).unwrap();
    replica.put(&[0]);
    replica.crash(|_| {});
    replica.log.set_high_watermark(Offset(3));
    assert_eq!(replica.visible(3), [2]);
}

#[test]
fn a_divergent_transaction_below_the_leaders_start_does_not_stay_open() {
    let (machine, _entered) = Machine::enter();
    let replica = Replica::new(&machine, config(SMALL, false));
    replica.send(2, 0, &[0]);
    replica.log.set_high_watermark(Offset(0));
    ready(replica.log.truncate_incomparable(Offset(1), LeaderEpoch(1))).unwrap();
    replica.put(&[0]);
    assert_eq!(replica.visible(2), [1]);
}

#[test]
fn a_transaction_ends_when_its_damaged_marker_is_deleted() {
    for deletes_first in [false, true] {
        let (machine, _entered) = Machine::enter();
        let mut replica = Replica::new(&machine, config(LARGE, false));
        replica.send(2, 0, &[0]);
        replica.end(2, true);
        replica.put(&[1]);
        let delete = |replica: &Replica| ready(replica.log.set_start_offset(Offset(2))).unwrap();
        if deletes_first {
            delete(&replica);
        }
        replica.corrupt(1, |batch| batch.fill(0));
        replica.crash(|_| {});
        if !deletes_first {
            assert_eq!(replica.log.last_stable_offset(), Offset(0));
            replica.restart(|_| {});
            delete(&replica);
        }
        assert_eq!(replica.visible(3), [2]);
        replica.restart(|_| {});
        assert_eq!(replica.visible(3), [2]);
    }
}
