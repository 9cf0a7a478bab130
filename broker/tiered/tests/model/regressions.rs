//! Regression tests for bugs that the model test found. They list operations instead of seeds, so that changes to
//! the generator do not affect them.

use super::coverage::Coverage;
use super::sequence::Operation::{self, *};
use super::sequence::{self, Batch, Sequence, Setup};

/// Asserts that `operations` pass, with segments that hold two single-record batches.
fn passes(replicas: usize, operations: &[Operation]) {
    let setup =
        Setup { replicas, segment_bytes: 174, ballast_bytes: 0, shares_disk: false, has_small_steps: false };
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
    // Overwrite a synced key in a transaction whose commit marker is unsynced in the active segment. If compaction
    // removed the old value and the power loss then dropped the marker, the key would have no committed value left.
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

#[test]
fn a_move_keeps_a_key_deleted_whose_tombstone_a_repair_removes() {
    let written =
        [COMPACTED, put(0), put(1), put(2), Produce(Batch { value_bytes: None, ..RECORD }), CatchUp];
    let expiry = [put(3), put(4), CatchUp, COMPACT, Wait { is_long: true }].repeat(4);
    let repaired = [
        CorruptBatch { node: 1, choice: 30, zeroes: false },
        Scrub { node: 1 },
        Repair { node: 1, pauses: false },
        Resume { node: 1, work: sequence::Work::Move, steps: None },
        Elect { node: 1 },
    ];
    passes(2, &[&written[..], &[Move { node: 1, steps: Some(1) }], &expiry, &repaired].concat());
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

const fn power_loss(node: usize, seed: u8) -> Operation {
    Stop { node, how: sequence::Shutdown::PowerLoss(seed), restarts: true }
}

const RESTART: Operation = Stop { node: 0, how: sequence::Shutdown::Clean, restarts: true };
const ABORTED: Operation = Produce(Batch { producer: 2, commits: false, ..RECORD });
const COMMITTED: Operation = Produce(Batch { producer: 2, ..RECORD });
const END: Operation = EndTransaction { producer: 2 };
const READ: Operation = Consume { node: 0, max_bytes: 10_000 };

/// An operation that corrupts batch number `index` on node 0, whose log has `count` batches.
const fn corrupt(index: usize, count: usize, zeroes: bool) -> Operation {
    CorruptBatch { node: 0, choice: (100 * index).div_ceil(count), zeroes }
}

#[test]
fn a_power_loss_needs_no_operator_and_shows_no_aborted_record() {
    let written = [ABORTED, put(1), END, COMMITTED, END].repeat(3);
    for seed in 0..24 {
        passes(1, &[&written[..], &[power_loss(0, seed), READ]].concat());
    }
}

#[test]
fn a_transaction_whose_marker_and_index_are_lost_is_not_taken_for_committed() {
    // Try many values of `choice`, so that at least one run removes the transaction index.
    for choice in (0..100).step_by(8) {
        for zeroes in [false, true] {
            let damage = [corrupt(1, 5, zeroes), RemoveDerivedFile { node: 0, choice }, READ];
            passes(1, &[&[ABORTED, END, COMMITTED, END, put(1)][..], &damage].concat());
        }
    }
}

#[test]
fn records_before_an_undecided_transaction_stay_readable() {
    passes(1, &[put(1), COMMITTED, END, ABORTED, END, corrupt(2, 5, true), RESTART, READ]);
}

/// Compacts a node's log until its tombstones and markers are gone.
fn expire(node: usize) -> Vec<Operation> {
    [put(8), put(9), Compact { node, steps: None }, Wait { is_long: true }].repeat(3)
}

#[test]
fn a_repair_from_a_replica_that_compacts_later_or_earlier_brings_no_record_back() {
    let tombstone = Produce(Batch { value_bytes: None, ..RECORD });
    let deleted = [put(1), put(0), put(2), put(3), tombstone, put(4)];
    let aborted = [put(1), ABORTED, put(2), put(3), END, put(4)];
    for (written, compacting) in [(deleted, 0), (deleted, 1), (aborted, 0), (aborted, 1)] {
        for choice in (0..60).step_by(6) {
            let damage = [CorruptBatch { node: 0, choice, zeroes: true }];
            passes(2, &[&[COMPACTED], &written[..], &expire(compacting), &damage].concat());
        }
    }
}

#[test]
fn gaps_that_a_kafka_follower_has_left_are_no_damage() {
    let late = Stop { node: 0, how: sequence::Shutdown::Clean, restarts: false };
    let written = [put(1), put(0), put(0), put(0), put(0), put(0), put(2), put(3), put(4)];
    let copied = [Compact { node: 1, steps: None }, Start { node: 0 }, CatchUp];
    let imported = [SetCleanup(sequence::Cleanup::Delete), ImportFromKafka { node: 0 }, READ];
    passes(2, &[&[COMPACTED, late], &written[..], &copied, &imported].concat());
}

const COPIED: Operation = SetTiering(sequence::Tiering { mode: tiered::Mode::Copy, local_bytes: None });

#[test]
fn no_command_gives_up_records_that_the_store_has() {
    let written = [COPIED, put(0), put(1), put(2), put(3), put(4), TIER];
    passes(1, &[&written[..], &[corrupt(1, 5, false), READ, DropDamaged { node: 0, force: true }]].concat());
    for (first, count) in [(0, 1), (1, 1), (0, 3)] {
        let removed = RemoveSegments { node: 0, first, count, then: sequence::AfterRemoval::Confirm };
        passes(1, &[&written[..], &[removed, TIER]].concat());
    }
}

#[test]
fn a_full_store_stays_reported() {
    passes(1, &[OFFLOADED, put(0), put(1), put(2), SetStore(sequence::StoreState::Full), TIER]);
}

#[test]
fn a_broker_that_starts_on_an_empty_mount_point_uploads_nothing() {
    let unmounted = SetStore(sequence::StoreState::Unmounted);
    passes(1, &[OFFLOADED, put(0), put(1), put(2), unmounted, RESTART, TIER]);
}

#[test]
fn a_follower_that_ends_among_dropped_records_rejoins() {
    let stopped = Stop { node: 1, how: sequence::Shutdown::Clean, restarts: false };
    let damage = [corrupt(0, 3, true), corrupt(0, 2, true), READ, DropDamaged { node: 0, force: true }];
    passes(2, &[&[put(0), stopped, put(1), put(2)][..], &damage].concat());
}

#[test]
fn a_record_is_repaired_from_a_replica_that_starts_inside_its_batch() {
    let damage = [CorruptBatch { node: 1, choice: 0, zeroes: true }, Scrub { node: 1 }];
    let dropped = [DeleteRecords { percent: 80 }, DropDamaged { node: 1, force: false }];
    passes(2, &[&[Produce(Batch { count: 3, ..RECORD })][..], &damage, &dropped].concat());
}

#[test]
fn producers_of_remote_records_are_known_after_all_local_files_were_removed() {
    let idempotent = Produce(Batch { producer: 1, ..RECORD });
    let removal = RemoveSegments { node: 0, first: 0, count: 100, then: sequence::AfterRemoval::Restart };
    for replicas in [1, 2] {
        passes(replicas, &[OFFLOADED, idempotent, put(1), put(2), TIER, removal]);
    }
}

#[test]
fn a_power_loss_is_repaired_from_a_replica_that_compacted_before_the_policy_changed() {
    for seed in 0..20 {
        let power_loss = Stop { node: 1, how: sequence::Shutdown::PowerLoss(seed), restarts: true };
        let delete = SetCleanup(sequence::Cleanup::Delete);
        let records = [0, 1, 2, 1, 2, 1, 2, 3, 4].map(put);
        passes(2, &[&[COMPACTED][..], &records, &[COMPACT, power_loss, delete]].concat());
    }
}

#[test]
fn a_moved_log_knows_a_transaction_whose_start_was_damaged_after_it_was_copied() {
    let aborted = Produce(Batch { producer: 2, commits: false, ..RECORD });
    let damage = CorruptBatch { node: 0, choice: 0, zeroes: true };
    let moving = [aborted, Move { node: 0, steps: Some(1) }, aborted];
    passes(2, &[&moving[..], &[damage, Scrub { node: 0 }, put(1)]].concat());
}

#[test]
fn a_neighbor_does_not_take_the_reserve() {
    let setup = Setup {
        replicas: 1,
        segment_bytes: 174,
        ballast_bytes: sequence::AMPLE_BALLAST_BYTES,
        shares_disk: true,
        has_small_steps: false,
    };
    let commit = CommitOffsets { node: 0 };
    let operations = vec![
        commit,
        FillDisk { node: 0, free_bytes: Some(0) },
        put(0),
        ProduceToNeighbor { node: 0, kib: 1024 },
        commit,
    ];
    assert_eq!(super::cluster::run(&Sequence { setup, operations }, &mut Coverage::tracing()), Ok(()));
}

#[test]
fn a_damaged_last_offset_in_an_empty_batch_does_not_move_the_end() {
    let restart = sequence::AfterRemoval::Restart;
    passes(
        1,
        &[
            Produce(Batch { count: 3, ..RECORD }),
            RemoveSegments { node: 0, first: 0, count: 1, then: restart },
            DropDamaged { node: 0, force: false },
            CorruptBatch { node: 0, choice: 4, zeroes: false },
            RemoveSegments { node: 0, first: 1, count: 100, then: restart },
        ],
    );
}

#[test]
fn producers_are_restored_from_the_store_if_a_full_disk_took_no_snapshot() {
    let setup = Setup {
        replicas: 1,
        segment_bytes: 1500,
        ballast_bytes: 0,
        shares_disk: true,
        has_small_steps: false,
    };
    let large = Batch { value_bytes: Some(400), ..RECORD };
    let operations = vec![
        FillDisk { node: 0, free_bytes: Some(1000) },
        Produce(Batch { producer: 1, count: 2, ..large }),
        Produce(Batch { producer: 3, count: 3, ..large }),
        ProduceToNeighbor { node: 0, kib: 64 },
        SetTiering(sequence::Tiering { mode: tiered::Mode::Copy, local_bytes: Some(600) }),
        Tier { node: 0, is_short_of_space: true, steps: None },
        Stop { node: 0, how: sequence::Shutdown::PowerLoss(104), restarts: false },
    ];
    assert_eq!(super::cluster::run(&Sequence { setup, operations }, &mut Coverage::tracing()), Ok(()));
}

#[test]
fn a_moved_log_keeps_the_start_of_an_epoch_whose_first_records_are_compacted() {
    let uncommitted = Produce(Batch { key: 9, acks_all: false, ..RECORD });
    let diverge = [
        COMPACTED,
        put(0),
        put(1),
        uncommitted,
        Stop { node: 0, how: sequence::Shutdown::Clean, restarts: false },
    ];
    let supersede = [put(2), put(2), put(2), put(2), put(3), put(3), put(3)];
    let moved = [Compact { node: 1, steps: None }, Move { node: 1, steps: None }];
    passes(2, &[&diverge[..], &supersede, &moved].concat());
}

#[test]
fn a_truncation_behind_a_damaged_commit_marker_hides_no_committed_record() {
    let committed = Batch { producer: 3, count: 3, acks_all: false, ..RECORD };
    let aborted = Batch { commits: false, acks_all: true, ..committed };
    let setup = Setup {
        replicas: 2,
        segment_bytes: 924,
        ballast_bytes: 0,
        shares_disk: false,
        has_small_steps: false,
    };
    let operations = vec![
        Produce(committed),
        put(1),
        EndTransaction { producer: 3 },
        Produce(aborted),
        Produce(Batch { acks_all: false, ..aborted }),
        CorruptBatch { node: 0, choice: 52, zeroes: false },
        Consume { node: 0, max_bytes: 10_000 },
        EndTransaction { producer: 3 },
    ];
    assert_eq!(super::cluster::run(&Sequence { setup, operations }, &mut Coverage::tracing()), Ok(()));
}

#[test]
fn a_transaction_is_undecided_when_missing_segments_follow_a_damaged_batch() {
    let aborted = Produce(Batch { producer: 2, commits: false, ..RECORD });
    let damage = CorruptBatch { node: 0, choice: 30, zeroes: false };
    let removal = RemoveSegments { node: 0, first: 1, count: 100, then: sequence::AfterRemoval::Restart };
    passes(1, &[aborted, put(1), put(2), EndTransaction { producer: 2 }, damage, removal]);
}

#[test]
fn a_later_abort_hides_no_transaction_whose_marker_went_with_the_last_segment() {
    let committed = Batch { producer: 3, ..RECORD };
    let end = EndTransaction { producer: 3 };
    let removal = RemoveSegments { node: 1, first: 1, count: 2, then: sequence::AfterRemoval::Confirm };
    passes(
        2,
        &[put(0), Produce(committed), end, removal, Produce(Batch { commits: false, ..committed }), end],
    );
}

#[test]
fn a_follower_that_truncates_behind_damage_is_not_elected_without_those_records() {
    let damage = CorruptBatch { node: 0, choice: 0, zeroes: false };
    let uncommitted = Produce(Batch { acks_all: false, ..RECORD });
    let hand_over = Consume { node: 0, max_bytes: 10_000 };
    passes(
        2,
        &[put(0), damage, uncommitted, hand_over, Fetch { node: 0, max_bytes: 10_000 }, Elect { node: 0 }],
    );
}

#[test]
fn a_marker_in_place_of_dropped_records_shows_no_later_aborted_record() {
    let setup = Setup {
        replicas: 1,
        segment_bytes: 1080,
        ballast_bytes: 0,
        shares_disk: false,
        has_small_steps: false,
    };
    let committed = Batch { producer: 2, ..RECORD };
    let aborted = Produce(Batch { commits: false, ..committed });
    let operations = vec![
        Produce(committed),
        EndTransaction { producer: 2 },
        aborted,
        CorruptBatch { node: 0, choice: 99, zeroes: false },
        aborted,
        CorruptBatch { node: 0, choice: 50, zeroes: true },
        RemoveDerivedFile { node: 0, choice: 0 },
    ];
    assert_eq!(super::cluster::run(&Sequence { setup, operations }, &mut Coverage::tracing()), Ok(()));
}

#[test]
fn a_repair_corrects_the_aborts_of_later_segments_that_have_no_snapshot() {
    let remove = |count, then| RemoveSegments { node: 0, first: 0, count, then };
    let open = [Produce(Batch { producer: 2, commits: false, ..RECORD }), put(0), put(1)];
    let lose_snapshot = [remove(2, sequence::AfterRemoval::Restore), Produce(Batch { count: 3, ..RECORD })];
    let lose_segment = [remove(1, sequence::AfterRemoval::Restart), EndTransaction { producer: 2 }];
    let repair = [Scrub { node: 0 }, DropDamaged { node: 0, force: true }];
    passes(2, &[&open[..], &lose_snapshot, &lose_segment, &repair].concat());
}

#[test]
fn a_marker_that_another_replica_made_up_shows_no_later_aborted_record() {
    let setup = Setup {
        replicas: 2,
        segment_bytes: 924,
        ballast_bytes: 0,
        shares_disk: false,
        has_small_steps: false,
    };
    let aborted = Produce(Batch { producer: 2, commits: false, ..RECORD });
    let operations = vec![
        aborted,
        Produce(Batch { producer: 3, ..RECORD }),
        CorruptBatch { node: 0, choice: 96, zeroes: true },
        Produce(Batch { producer: 2, count: 2, ..RECORD }),
        put(1),
        Stop { node: 0, how: sequence::Shutdown::Kill, restarts: true },
        CorruptBatch { node: 1, choice: 26, zeroes: true },
    ];
    assert_eq!(super::cluster::run(&Sequence { setup, operations }, &mut Coverage::tracing()), Ok(()));
}

#[test]
fn restored_files_with_a_damaged_last_batch_keep_its_producer() {
    let idempotent = Produce(Batch { producer: 1, ..RECORD });
    let damage = CorruptBatch { node: 0, choice: 99, zeroes: true };
    let removal = RemoveSegments { node: 0, first: 1, count: 100, then: sequence::AfterRemoval::Restore };
    passes(2, &[idempotent, put(0), idempotent, damage, removal, idempotent]);
}

#[test]
fn a_dropped_abort_marker_stays_where_the_aborted_records_are_not_compacted() {
    let setup = Setup {
        replicas: 2,
        segment_bytes: 174,
        ballast_bytes: 0,
        shares_disk: false,
        has_small_steps: false,
    };
    let transaction = |commits| Produce(Batch { producer: 2, key: 9, commits, ..RECORD });
    let mut operations = vec![COMPACTED, transaction(false), EndTransaction { producer: 2 }, put(1), put(2)];
    operations.extend([transaction(true), COMPACT, SetCleanup(sequence::Cleanup::Delete)]);
    operations.extend([(0, 0), (1, 25)].map(|(node, choice)| CorruptBatch { node, choice, zeroes: true }));
    assert_eq!(super::cluster::run(&Sequence { setup, operations }, &mut Coverage::tracing()), Ok(()));
}

#[test]
fn a_repair_that_replaces_an_uncommitted_record_learns_its_successors_producer() {
    let uncommitted = Produce(Batch { producer: 3, acks_all: false, ..RECORD });
    let diverge = [uncommitted, RemoveDisk { node: 0 }, ReturnDisk { node: 0 }];
    let aborted = Produce(Batch { producer: 2, commits: false, ..RECORD });
    let damage = CorruptBatch { node: 0, choice: 71, zeroes: false };
    passes(
        2,
        &[&diverge[..], &[aborted, damage, Scrub { node: 0 }, DropDamaged { node: 0, force: false }]]
            .concat(),
    );
}

#[test]
fn a_confirmed_removal_of_all_segments_leaves_no_transaction_open() {
    let restart = Stop { node: 0, how: sequence::Shutdown::Clean, restarts: true };
    let removal = RemoveSegments { node: 0, first: 0, count: 100, then: sequence::AfterRemoval::Confirm };
    passes(
        1,
        &[Produce(Batch { producer: 2, ..RECORD }), restart, EndTransaction { producer: 2 }, removal, put(0)],
    );
}

#[test]
fn a_damaged_marker_is_repaired_before_it_is_offloaded() {
    let removal = RemoveSegments { node: 1, first: 1, count: 1, then: sequence::AfterRemoval::Confirm };
    let damaged = [put(0), Produce(Batch { producer: 2, ..RECORD }), EndTransaction { producer: 2 }, removal];
    let tiering = SetTiering(sequence::Tiering { mode: tiered::Mode::Copy, local_bytes: Some(0) });
    let offload = [0, 1].map(|node| Tier { node, is_short_of_space: false, steps: None });
    passes(2, &[&damaged[..], &[tiering, put(1), put(2), put(3)], &offload].concat());
}

#[test]
fn a_divergent_transaction_below_the_leaders_start_does_not_stay_open() {
    let uncommitted = Produce(Batch { producer: 3, acks_all: false, ..RECORD });
    let stop = Stop { node: 0, how: sequence::Shutdown::Clean, restarts: false };
    passes(2, &[uncommitted, stop, put(0), DeleteRecords { percent: 100 }, CatchUp, put(1)]);
}

#[test]
fn aborted_records_that_a_repair_brings_back_into_a_moved_log_stay_aborted() {
    let aborted = Produce(Batch { producer: 3, commits: false, ..RECORD });
    let written = [COMPACTED, aborted, aborted, aborted, EndTransaction { producer: 3 }];
    let moved = [Compact { node: 1, steps: None }, put(1), Move { node: 1, steps: None }];
    let removal = RemoveSegments { node: 1, first: 0, count: 2, then: sequence::AfterRemoval::Restart };
    passes(2, &[&written[..], &moved, &[removal]].concat());
}
