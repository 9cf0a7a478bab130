//! Records that another replica still has are not given up.

use super::*;

#[test]
fn a_lost_tail_is_repaired_from_a_replica_that_does_not_know_it_to_be_committed() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(SMALL, false));
    replica.put(&[0, 1]);
    replica.epoch = LeaderEpoch(1);
    replica.put(&[2]);
    let source = replica.copy();
    source.log.set_high_watermark(Offset(0));
    ready(replica.log.set_start_offset(Offset(1))).unwrap();
    replica.lose(&[(2, "log")]);
    replica.repair_from(&source);
    assert_eq!(replica.visible(3), [1, 2]);
}

#[test]
fn a_hole_that_a_crash_exposes_again_takes_no_record_of_an_earlier_leader() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(LARGE, false));
    replica.put(&[0]);
    let divergent = replica.copy();
    divergent.put(&[1]);
    divergent.log.set_high_watermark(Offset(1));
    replica.epoch = LeaderEpoch(1);
    replica.put(&[2, 3]);
    replica.corrupt(1, |batch| batch.fill(0));
    // Records were being deleted: the epochs are trimmed, and the log start offset is not checkpointed yet.
    replica.crash(|folder| fs::write(folder.join("leader-epoch-checkpoint"), "0\n1\n1 2\n").unwrap());
    assert_eq!((replica.log.start_offset(), replica.damaged()), (Offset(0), vec![1]));
    assert_eq!(replica.repair(&[&divergent], Unsupplied::Drop).unwrap(), [1]);
}

#[test]
fn a_hole_of_unknown_epochs_is_repaired_and_not_dropped() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(SMALL, false));
    replica.put(&[0, 1]);
    replica.epoch = LeaderEpoch(1);
    replica.put(&[2]);
    let source = replica.copy();
    source.log.set_high_watermark(Offset(0));
    replica.crash(|folder| {
        fs::write(path(folder, 0, "log"), "").unwrap();
        fs::write(folder.join("leader-epoch-checkpoint"), "").unwrap();
    });
    assert_eq!(replica.log.epoch_at(Offset(0)), None);
    replica.repair_from(&source);
    replica.log.set_high_watermark(Offset(3));
    assert_eq!(replica.visible(3), [0, 1, 2]);
}

#[test]
fn a_first_segment_that_is_removed_after_a_power_loss_has_damaged_it_is_repaired() {
    let (machine, _entered) = Machine::enter();
    let source = Replica::new(&machine, config(SMALL, false));
    source.put(&[0, 1, 2]);
    let mut replica = source.copy();
    replica.crash(|folder| {
        fs::write(path(folder, 0, "log"), "").unwrap();
        fs::write(folder.join("leader-epoch-checkpoint"), "").unwrap();
    });
    replica.lose(&[(0, "log")]);
    assert_eq!((replica.log.start_offset(), replica.damaged()), (Offset(0), vec![0, 1]));
    replica.repair_from(&source);
}

#[test]
fn a_crash_after_an_adoption_takes_no_damage_for_an_unfinished_write() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(SMALL, false));
    replica.put(&[0, 1]);
    replica.manager.run_task(Task::Checkpoint);
    let name = replica.log.topic_partition().clone();
    ready(replica.manager.mark_stray(&name)).unwrap();
    let stray = replica.manager.strays(|_| true).pop().unwrap();
    ready(replica.manager.adopt_stray(&stray, &name, config(SMALL, false))).unwrap();
    replica.crash(|folder| edit(folder, 1, |batch| batch.fill(0)));
    assert_eq!((replica.log.end_offset(), replica.damaged()), (Offset(2), vec![1]));
}

#[test]
fn a_record_is_repaired_from_a_replica_that_starts_inside_its_batch() {
    let (machine, _entered) = Machine::enter();
    let source = Replica::new(&machine, config(SMALL, false));
    source.send(0, 0, &[0, 1, 2]);
    let replica = source.copy();
    ready(source.log.set_start_offset(Offset(2))).unwrap();
    replica.zero(&[0]);
    replica.repair_from(&source);
    assert_eq!(replica.visible(3), [0, 1, 2]);
}

#[test]
fn a_lost_segment_is_repaired_although_the_log_starts_inside_its_batch() {
    let (machine, _entered) = Machine::enter();
    let source = Replica::new(&machine, config(SMALL, false));
    source.send(1, 0, &[0, 1, 2]);
    let mut replica = source.copy();
    ready(replica.log.set_start_offset(Offset(1))).unwrap();
    replica.lose(&[(0, "log"), (3, "snapshot")]);
    replica.repair_from(&source);
    assert_eq!((replica.visible(3), replica.send(1, 3, &[0])), (vec![1, 2], 3));
}

#[test]
fn a_follower_that_ends_among_dropped_records_goes_on() {
    let (machine, _entered) = Machine::enter();
    let leader = Replica::new(&machine, config(SMALL, false));
    leader.put(&[0]);
    let follower = leader.copy();
    leader.put(&[1, 2]);
    leader.zero(&[0, 1]);
    assert_eq!(leader.repair(&[], Unsupplied::Drop).unwrap(), [0, 1]);
    follower.follow(&leader);
    assert_eq!(follower.visible(3), [0, 2]);
}

#[test]
fn a_damaged_last_offset_in_an_empty_batch_does_not_move_the_end() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(SMALL, false));
    replica.send(0, 0, &[0, 1, 2]);
    replica.zero(&[0]);
    replica.repair(&[], Unsupplied::Drop).unwrap();
    // Byte 25 is a part of the last offset delta.
    replica.corrupt(0, |batch| batch[25] ^= 0x10);
    replica.lose(&[(3, "log")]);
    assert_eq!((replica.log.end_offset(), replica.damaged()), (Offset(3), vec![0, 1, 2]));
}

#[test]
fn restored_files_with_a_damaged_last_batch_keep_its_producer() {
    let (machine, _entered) = Machine::enter();
    let replica = Replica::new(&machine, config(SMALL, false));
    replica.send(1, 0, &[0]);
    replica.put(&[0]);
    replica.send(1, 1, &[0]);
    replica.corrupt(2, |batch| batch.fill(0));
    replica.remove(&[(2, "log")]);
    ready(replica.manager.restore());
    assert_eq!((replica.damaged(), replica.send(1, 2, &[0])), (vec![2], 3));
}

#[test]
fn a_repair_that_replaces_an_uncommitted_record_learns_its_successors_producer() {
    let (machine, _entered) = Machine::enter();
    let [replica, mut source] = [(); 2].map(|()| Replica::new(&machine, config(SMALL, false)));
    replica.send(3, 0, &[0]);
    source.epoch = LeaderEpoch(1);
    source.send(2, 0, &[0]);
    source.end(2, false);
    replica.zero(&[0]);
    replica.repair_from(&source);
    replica.follow(&source);
    assert_eq!(replica.visible(2), NONE);
}

/// The checkpoint files describe a later log than this copy, so they call all its records committed.
#[test]
fn a_lost_tail_is_not_joined_to_records_that_have_diverged() {
    for diverged in 0..3 {
        let (machine, _entered) = Machine::enter();
        let mut source = Replica::new(&machine, config(LARGE, false));
        source.put(&[0, 1]);
        let old_copy = source.copy();
        old_copy.put(&[9; 2][..diverged]);
        source.epoch = LeaderEpoch(1);
        source.put(&[2, 3, 4]);
        ready(old_copy.log.lose_until(Offset(5))).unwrap();
        let repaired = old_copy.repair(&[&source], Unsupplied::Keep);
        assert_eq!(repaired.is_ok(), diverged == 0, "{diverged}");
        assert_eq!(old_copy.damaged(), Vec::from_iter((2 + diverged as i64..5).filter(|_| diverged > 0)));
    }
}
