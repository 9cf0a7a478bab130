//! A copy of a compacted log must end each leader epoch where the original does.

use std::sync::atomic::Ordering;

use proptest::prelude::*;
use storage::LogConfig;
use wire::batch::BatchBuilder;

use super::*;

/// What one leader writes.
#[derive(Clone, Debug)]
struct Term {
    /// The epochs before it in which nothing was written.
    skipped_epochs: i32,
    keys: Vec<u8>,
    /// Whether its records are a transaction, and whether that commits.
    commits: Option<bool>,
    /// Whether the follower catches up at its end.
    is_followed: bool,
}

fn term() -> impl Strategy<Value = Term> {
    let keys = prop::collection::vec(0_u8..3, 1..5);
    (0..3, keys, prop::option::weighted(0.3, any::<bool>()), prop::bool::weighted(0.2)).prop_map(
        |(skipped_epochs, keys, commits, is_followed)| Term { skipped_epochs, keys, commits, is_followed },
    )
}

fn write(leader: &Replica, term: &Term) {
    let Some(commits) = term.commits else { return leader.put(&term.keys) };
    let producer = 2 + i64::from(leader.epoch.0);
    for (sequence, key) in (0..).zip(&term.keys) {
        leader.send(producer, sequence, &[*key]);
    }
    leader.end(producer, commits);
}

/// The answers to OffsetForLeaderEpoch, up to the epoch of the `last` appends.
fn epoch_ends(replica: &Replica, last: LeaderEpoch) -> Vec<Option<(LeaderEpoch, Offset)>> {
    (0..=last.0).map(|epoch| replica.log.end_offset_for_epoch(LeaderEpoch(epoch))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn copies_of_a_compacted_log_have_its_epochs(
        terms in prop::collection::vec(term(), 1..8),
        has_default_settings: bool,
        trimmed_percent in prop_oneof![Just(0), 0_i64..100],
        is_disk_full: bool,
        crashes: bool,
    ) {
        let (machine, _entered) = Machine::enter();
        let default = LogConfig { compact: true, delete: false, ..LogConfig::default() };
        let config = if has_default_settings { default } else { config(SMALL, true) };
        let roll_ms = 2 * config.segment_ms;
        let mut leader = Replica::new(&machine, config);
        let mut follower = leader.copy();
        for term in &terms {
            leader.epoch.0 += term.skipped_epochs;
            write(&leader, term);
            if term.is_followed {
                follower.follow(&leader);
            }
            leader.epoch.0 += 1;
        }
        leader.put(&[0, 1, 2]);
        // An old segment rolls whatever its size. Markers outlast their records by one compaction.
        for _ in 0..3 {
            machine.elapsed_ms.fetch_add(roll_ms, Ordering::Relaxed);
            leader.put(&[0, 1, 2]);
            leader.compact();
        }
        prop_assert!(leader.visible(i64::MAX).first() > Some(&0), "nothing is compacted");

        let last = leader.epoch;
        if crashes {
            machine.dies_after_append.store(true, Ordering::Relaxed);
            // It fails if it has more to write than the batch.
            let _ = follower.fetch_batch(&leader);
            follower.crash(|_| {});
        }
        follower.follow(&leader);
        prop_assert_eq!(epoch_ends(&follower, last), epoch_ends(&leader, last));

        let start = Offset(leader.log.end_offset().0 * trimmed_percent / 100);
        ready(leader.log.set_start_offset(start)).unwrap();
        let expected = epoch_ends(&leader, last);

        ready(follower.log.flush()).unwrap();
        machine.is_disk_full.store(is_disk_full, Ordering::Relaxed);
        ready(follower.log.set_start_offset(start)).unwrap();
        machine.is_disk_full.store(false, Ordering::Relaxed);
        follower.crash(|_| {});
        follower.follow(&leader);
        ready(follower.log.set_start_offset(start)).unwrap();
        prop_assert_eq!(&epoch_ends(&follower, last), &expected);

        let mut copy = leader.copy();
        if crashes {
            copy.crash(|_| {});
            copy.log.set_high_watermark(leader.log.high_watermark());
        }
        prop_assert_eq!(&epoch_ends(&copy, last), &expected);
        prop_assert_eq!(&epoch_ends(&copy.copy(), last), &expected);
        copy.relocate(|| {});
        copy.restart(|_| {});
        prop_assert_eq!(&epoch_ends(&copy, last), &expected);
        prop_assert_eq!(copy.visible(i64::MAX), leader.visible(i64::MAX));
    }
}

#[test]
fn a_source_that_lacks_its_first_epochs_is_asked_a_bounded_number_of_times() {
    let (machine, _entered) = Machine::enter();
    let replica = Replica::new(&machine, config(SMALL, true));
    let mut batch = BatchBuilder::new(Offset(10)).leader_epoch(LeaderEpoch(1_000_000));
    batch.append(storage::now_ms(), Some(b"key"), Some(b"value"));
    let mut gap = replica.log.epoch_gaps(&batch.build()).pop().unwrap();
    for _ in 0..2 {
        gap.answer(Some((gap.query().unwrap(), Offset(10))));
    }
    assert_eq!(gap.query(), None);
}

#[test]
fn an_epoch_that_starts_in_a_gap_wider_than_an_index_is_kept() {
    let (machine, _entered) = Machine::enter();
    let mut replica = Replica::new(&machine, config(SMALL, true));
    let mut batch = BatchBuilder::new(Offset(1 << 40)).leader_epoch(LeaderEpoch(2));
    batch.append(storage::now_ms(), Some(b"key"), Some(b"value"));
    let batch = batch.build();
    let mut gaps = replica.log.epoch_gaps(&batch);
    gaps[0].answer(Some((LeaderEpoch(0), Offset(7))));
    ready(replica.log.append_fetched(batch, gaps, LeaderEpoch(2))).unwrap();

    for crashes in [true, false] {
        if crashes {
            replica.crash(|_| {})
        } else {
            replica.restart(|_| {})
        }
        assert_eq!(replica.log.end_offset_for_epoch(LeaderEpoch(1)), Some((LeaderEpoch(0), Offset(7))));
        assert_eq!((replica.log.start_offset(), replica.log.damage().len()), (Offset(0), 0));
    }
}

#[test]
fn a_full_disk_leaves_the_checkpoint_of_a_backup_unchanged() {
    let (machine, _entered) = Machine::enter();
    let replica = Replica::new(&machine, config(SMALL, true));
    replica.put(&[0, 1]);
    ready(replica.log.flush()).unwrap();
    let backup = replica.folder().with_file_name("backup");
    fs::hard_link(replica.folder().join("leader-epoch-checkpoint"), &backup).unwrap();

    machine.is_disk_full.store(true, Ordering::Relaxed);
    assert_eq!(ready(replica.log.set_start_offset(Offset(1))).unwrap(), Offset(1));
    assert_eq!(fs::read_to_string(backup).unwrap(), "0\n1\n0 0\n");
}
