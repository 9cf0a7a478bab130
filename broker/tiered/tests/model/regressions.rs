//! Short sequences for the faults that the model has found and that are fixed. Unlike seeds, they outlast a
//! change to the generator.

use super::coverage::Coverage;
use super::sequence::Operation::{self, *};
use super::sequence::{self, Batch, Sequence, Setup};

/// A segment holds two batches of one record.
fn passes(replicas: usize, operations: &[Operation]) {
    let setup = Setup { replicas, segment_bytes: 174, ballast_bytes: 0, shares_disk: false };
    let sequence = Sequence { setup, operations: operations.to_vec() };
    assert_eq!(super::cluster::run(&sequence, &mut Coverage::tracing()), Ok(()));
}

const RECORD: Batch =
    Batch { producer: 0, key: 0, count: 1, value_bytes: Some(8), commits: true, acks_all: true };

const fn put(key: u8) -> Operation {
    Produce(Batch { key, ..RECORD })
}

#[test]
fn a_returning_disk_deletes_no_newer_log() {
    let deletion = DeleteRecords { percent: 50 };
    passes(
        1,
        &[put(0), put(1), put(2), put(3), deletion, RemoveDisk { node: 0 }, put(4), ReturnDisk { node: 0 }],
    );
}

const COMPACTED: Operation = SetCleanup(sequence::Cleanup::Compact);
const COMPACT: Operation = Compact { node: 0, steps: None };

#[test]
fn compaction_removes_no_synced_record_because_of_an_unsynced_one() {
    let power_loss = Stop { node: 0, how: sequence::Shutdown::PowerLoss(0), restarts: true };
    let synced = [COMPACTED, put(0), put(1), Checkpoint { node: 0 }];
    // The transaction's marker is in the active segment, which compaction does not rewrite.
    let unsynced = [Produce(Batch { producer: 2, ..RECORD }), put(2), EndTransaction { producer: 2 }];
    passes(1, &[&synced[..], &unsynced, &[COMPACT, power_loss]].concat());
}

#[test]
fn a_slow_move_keeps_deleted_keys_deleted_and_aborted_records_aborted() {
    let tombstone = [put(0), put(1), put(2), Produce(Batch { value_bytes: None, ..RECORD })];
    let abort = [
        Produce(Batch { producer: 2, commits: false, ..RECORD }),
        put(1),
        put(2),
        EndTransaction { producer: 2 },
    ];
    let expiry = [put(3), put(4), COMPACT, Wait { is_long: true }].repeat(3);
    for written in [tombstone, abort] {
        passes(1, &[&[COMPACTED], &written[..], &[Move { node: 0, steps: Some(1) }], &expiry].concat());
    }
}

const OFFLOADED: Operation = SetTiering(sequence::Tiering { mode: tiered::Mode::Copy, local_bytes: Some(0) });
const TIER: Operation = Tier { node: 0, is_short_of_space: false, steps: None };

#[test]
fn a_moved_log_knows_the_producers_of_its_remote_records() {
    let idempotent = Produce(Batch { producer: 1, ..RECORD });
    let moved = Move { node: 0, steps: None };
    passes(1, &[OFFLOADED, idempotent, put(1), put(2), TIER, moved, Retry { producer: 1 }]);
}

#[test]
fn a_hole_of_unknown_epochs_is_repaired_and_not_dropped() {
    for seed in 0..12 {
        let power_loss = Stop { node: 0, how: sequence::Shutdown::PowerLoss(seed), restarts: true };
        passes(2, &[put(0), put(1), put(2), power_loss, DropDamaged { node: 0, force: false }]);
    }
}

#[test]
fn an_adopted_stray_keeps_its_remote_records() {
    passes(1, &[OFFLOADED, put(0), put(1), put(2), TIER, AdoptStrays { as_new_topic: true }]);
}

#[test]
fn an_unmounted_store_takes_no_segment() {
    let unmounted = SetStore(sequence::StoreState::Unmounted);
    passes(1, &[OFFLOADED, put(0), put(1), put(2), TIER, unmounted, put(3), put(4), TIER]);
}

#[test]
fn an_emptied_object_is_damage_and_no_outage() {
    let emptied = DamageObject { choice: 2, how: sequence::ObjectDamage::Emptied };
    passes(1, &[OFFLOADED, put(0), put(1), put(2), TIER, emptied]);
}
