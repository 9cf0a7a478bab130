//! Compaction that has got further in one replica than in another.

use super::*;

#[test]
fn compaction_syncs_the_marker_that_lets_it_remove_a_synced_record() {
    let (machine, _entered) = Machine::enter();
    let replica = Replica::new(&machine, config(SMALL, true));
    replica.put(&[0, 1]);
    replica.manager.run_task(Task::Checkpoint);
    replica.send(2, 0, &[0]);
    replica.put(&[2]);
    replica.end(2, true);
    assert!(!machine.unsynced.lock().is_empty());
    replica.compact();
    assert_eq!((replica.visible(5), machine.unsynced.lock().len()), (vec![1, 2, 3], 0));
}

#[test]
fn a_repair_from_a_replica_that_compacts_later_brings_no_record_back() {
    for aborts in [false, true] {
        let (machine, _entered) = Machine::enter();
        let mut replica = Replica::new(&machine, config(SMALL, true));
        write_obsolete(&replica, aborts);
        let source = replica.copy();
        replica.expire();
        (0..4).for_each(|_| source.put(&[8, 9]));
        replica.lose(&[(0, "log")]);
        replica.repair_from(&source);
        assert_eq!(replica.visible(6), [0, 2, 3, 5]);
    }
}

#[test]
fn a_repair_from_a_replica_that_compacts_earlier_brings_no_record_back() {
    for aborts in [false, true] {
        let (machine, _entered) = Machine::enter();
        let source = Replica::new(&machine, config(SMALL, true));
        write_obsolete(&source, aborts);
        let replica = source.copy();
        source.expire();
        (0..4).for_each(|_| replica.put(&[8, 9]));
        replica.zero(&[4]);
        replica.repair_from(&source);
        assert_eq!(replica.visible(6), [0, 2, 3, 5]);
    }
}

#[test]
fn aborted_records_that_a_repair_brings_back_into_a_moved_log_stay_aborted() {
    let (machine, _entered) = Machine::enter();
    let source = Replica::new(&machine, config(SMALL, true));
    (0..3).for_each(|sequence| _ = source.send(2, sequence, &[0]));
    source.end(2, false);
    let mut replica = source.copy();
    replica.compact();
    source.put(&[1]);
    replica.follow(&source);
    replica.relocate(|| {});
    replica.lose(&[(0, "log"), (2, "log")]);
    replica.repair_from(&source);
    assert_eq!(replica.visible(5), [4]);
}

#[test]
fn a_power_loss_is_repaired_from_a_replica_that_compacted_before_the_policy_changed() {
    let (machine, _entered) = Machine::enter();
    let source = Replica::new(&machine, config(SMALL, true));
    source.put(&[0, 1, 2, 1, 2, 1, 2, 3, 4]);
    let mut replica = source.copy();
    source.compact();
    ready(replica.log.configure(config(SMALL, false))).unwrap();
    replica.crash(|folder| fs::write(path(folder, 2, "log"), "").unwrap());
    assert_eq!(replica.damaged(), [2, 3]);
    replica.repair_from(&source);
}

#[test]
fn gaps_that_a_kafka_follower_has_left_are_no_damage() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(SMALL, true));
    replica.put(&[1, 2, 0, 3, 0, 4, 5]);
    replica.compact();
    ready(replica.log.configure(config(SMALL, false))).unwrap();
    // Kafka's follower names a segment after its first batch, and has compacted nothing itself.
    replica.restart(|folder| {
        fs::remove_file(folder.with_file_name("cleaner-offset-checkpoint")).unwrap();
        let own = fs::read_dir(folder).unwrap().map(Result::unwrap);
        let own = own.filter(|entry| entry.file_name().to_str().unwrap().starts_with("plimsoll."));
        own.for_each(|entry| fs::remove_file(entry.path()).unwrap());
        remove(folder, &[(2, "index"), (2, "timeindex")]);
        for extension in ["log", "snapshot"] {
            fs::rename(path(folder, 2, extension), path(folder, 3, extension)).unwrap();
        }
    });
    replica.manager.run_task(Task::Scrub);
    assert_eq!((replica.visible(7), replica.damaged()), (vec![0, 1, 3, 4, 5, 6], vec![]));
}
