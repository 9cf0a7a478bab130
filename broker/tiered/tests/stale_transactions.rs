//! A copy of a log from any point of a generated history of transactions catches up from the store.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;

use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner};
use tiered::Policy;
use wire::ids::{LeaderEpoch, Offset};

use crate::machine::Machine;
use crate::remote_log::{OFFLOADING, connect, find, open_store};
use crate::replica::*;
use crate::restores::{committed_offsets, lead, store_trimmed_later};

/// Each step takes one offset. The producer's open transaction ends if `ends`, and otherwise it sends a record. Producer
/// 0 has no transactions.
#[derive(Clone, Copy, Debug)]
struct Step {
    producer: i64,
    ends: bool,
    /// The outcome of the transaction, if this step begins one.
    commits: bool,
}

#[derive(Clone, Debug)]
struct Case {
    steps: Vec<Step>,
    copy_end: i64,
    trim: i64,
    /// Otherwise the store never learns the leader epochs of the trimmed records.
    uploads_before_trim: bool,
}

fn steps(count: Range<usize>) -> impl Strategy<Value = Vec<Step>> {
    let step = (prop::sample::select(&[0, 2, 3, 4][..]), any::<bool>(), any::<bool>());
    prop::collection::vec(step.prop_map(|(producer, ends, commits)| Step { producer, ends, commits }), count)
}

fn cases() -> impl Strategy<Value = Case> {
    (steps(2..14), any::<bool>()).prop_flat_map(|(steps, uploads_before_trim)| {
        let end = steps.len() as i64;
        let case = move |(copy_end, trim)| Case { steps: steps.clone(), copy_end, trim, uploads_before_trim };
        (0..=end, 0..=end).prop_map(case)
    })
}

/// What the producers did.
#[derive(Clone, Default)]
struct Model {
    sequences: BTreeMap<i64, i32>,
    /// The first offset and the outcome of each open transaction, by producer.
    open: BTreeMap<i64, (i64, bool)>,
    /// The records that are committed, or will be.
    committed: Vec<i64>,
}

impl Model {
    fn apply(&mut self, replica: &Replica, Step { producer, ends, commits }: Step) {
        if ends && let Some((_, committed)) = self.open.remove(&producer) {
            return replica.end(producer, committed);
        }
        let sequence = self.sequences.entry(producer).or_default();
        let offset = replica.send(producer, *sequence, &[0]);
        *sequence += 1;
        if producer == 0 || self.open.entry(producer).or_insert((offset, commits)).1 {
            self.committed.push(offset);
        }
    }
}

async fn run(Case { steps, copy_end, trim, uploads_before_trim }: Case) {
    let (machine, _entered) = Machine::enter();
    let (home, tier) = open_store();
    let original = Replica::new(&machine, config(SMALL, false));
    let mut model = Model::default();
    let (earlier, later) = steps.split_at(copy_end as usize);
    earlier.iter().for_each(|step| model.apply(&original, *step));
    let mut copy = original.copy();
    later.iter().for_each(|step| model.apply(&original, *step));
    let copying = Policy { local_retention_bytes: None, ..OFFLOADING };
    if uploads_before_trim {
        lead(&tier.log(original.log.clone()), &copying, 0).await;
    }
    original.log.set_start_offset(Offset(trim)).await.unwrap();
    lead(&tier.log(original.log.clone()), &copying, 0).await;

    let stored = tier.inspect(copy.log.topic_id(), 0).await.unwrap().map(|it| it.history);
    // Without a segment, nothing shows that the copy belongs to the store's history.
    let stored_end = stored.filter(|it| !it.epochs.is_empty()).map_or(0, |it| it.end.0);
    let open_count = open_transactions(&copy).await.len() as i64;
    // A segment has two offsets, and stays in the store if the trim ends in it.
    let keeps_trimmed = find(home.path(), &format!("{:020}_{:020}_", trim + 1, trim - 1)).is_some();
    let is_too_short = |gap_end: i64| copy_end < gap_end && gap_end - copy_end < open_count;
    let lacks_offsets_for_markers = is_too_short(trim);
    let remote = connect(&home).log(copy.log.clone());
    match remote.catch_up(LeaderEpoch(1), u64::MAX).await {
        Ok(None) => {}
        Ok(Some(restart)) => {
            assert!(trim.min(copy_end) == 0 || lacks_offsets_for_markers, "local records are given up");
            return assert_eq!(
                (restart.history.start.0, restart.history.end.0),
                (trim, stored_end.max(trim))
            );
        }
        Err(error) => {
            assert!(lacks_offsets_for_markers, "{error}");
            return assert_eq!(copy.log.end_offset().0, copy_end);
        }
    }

    copy.epoch = LeaderEpoch(1);
    // The coordinator ends the transactions that it still has. Any other marker would be that of a later one.
    for (producer, start) in open_transactions(&copy).await {
        let is_undecided = model.open.get(&producer).is_some_and(|(first, _)| *first <= start);
        let first_kept = (start.max(trim)..copy_end).find(|it| steps[*it as usize].producer == producer);
        let is_unknown = start >= stored_end || first_kept >= Some(stored_end);
        assert!(is_undecided || is_unknown, "the transaction at {start} stays open");
        copy.end(producer, model.committed.contains(&start));
    }
    copy.log.set_high_watermark(copy.log.end_offset());
    let mut visible = copy.visible(i64::MAX);
    assert!(visible.iter().all(|offset| model.committed.contains(offset)), "{visible:?} has aborted records");
    lead(&remote, &OFFLOADING, 1).await;
    let mut offloaded = committed_offsets(&copy, &remote).await;
    // The log had to leave that record out for its markers, and now gets it from the store.
    if keeps_trimmed && is_too_short(trim - 1) && model.committed.contains(&(trim - 1)) {
        offloaded.retain(|offset| *offset != trim - 1);
    }
    assert_eq!(offloaded, visible, "after offloading");
    visible.retain(|offset| *offset >= trim);
    model.committed.retain(|offset| (trim..copy_end.max(stored_end)).contains(offset));
    assert_eq!(visible, model.committed);
}

/// A leader crashes with records that no follower has, and is elected again after its successor was trimmed past them.
#[derive(Clone, Debug)]
struct Crash {
    replicated: Vec<Step>,
    unreplicated: Vec<Step>,
    later: Vec<Step>,
    /// The offsets between the crashed leader's end and the trim. They suffice for every producer's marker.
    gap: i64,
}

fn crashes() -> impl Strategy<Value = Crash> {
    (steps(1..6), steps(1..4), steps(0..14), 3..7i64)
        .prop_map(|(replicated, unreplicated, later, gap)| Crash { replicated, unreplicated, later, gap })
}

async fn run_crash(Crash { replicated, unreplicated, later, gap }: Crash) {
    let (machine, _entered) = Machine::enter();
    let mut successor = Replica::new(&machine, config(SMALL, false));
    let mut model = Model::default();
    replicated.iter().for_each(|step| model.apply(&successor, *step));
    let mut crashed = successor.copy();
    let mut crashed_model = model.clone();
    // No transaction that begins there is committed, because its records are not acknowledged.
    unreplicated.iter().for_each(|step| crashed_model.apply(&crashed, Step { commits: false, ..*step }));
    let crashed_end = crashed.log.end_offset().0;
    let trim = crashed_end + gap;

    successor.epoch = LeaderEpoch(1);
    later.iter().for_each(|step| model.apply(&successor, *step));
    for (producer, (_, committed)) in std::mem::take(&mut model.open) {
        successor.end(producer, committed);
    }
    while successor.log.end_offset().0 < trim + 4 {
        model.apply(&successor, Step { producer: 0, ends: false, commits: true });
    }
    let uploaded_end = successor.log.end_offset().0;
    let home = store_trimmed_later(&successor, trim).await;

    let remote = connect(&home).log(crashed.log.clone());
    assert!(remote.catch_up(LeaderEpoch(2), u64::MAX).await.unwrap().is_none());
    assert_eq!(open_transactions(&crashed).await, []);
    crashed.epoch = LeaderEpoch(2);
    crashed.log.set_high_watermark(crashed.log.end_offset());
    let local = crashed.visible(i64::MAX);
    lead(&remote, &OFFLOADING, 2).await;
    let expected = Vec::from_iter(model.committed.iter().copied().filter(|offset| *offset >= trim));
    for mut visible in [local, committed_offsets(&crashed, &remote).await] {
        for offset in visible.iter().filter(|offset| **offset < trim) {
            let writer = if *offset < crashed_end { &crashed_model } else { &model };
            assert!(writer.committed.contains(offset), "{offset} is aborted");
        }
        visible.retain(|offset| (trim..uploaded_end).contains(offset));
        assert_eq!(visible, expected);
    }
}

/// The producer and the first offset of each.
async fn open_transactions(replica: &Replica) -> Vec<(i64, i64)> {
    let producers = replica.log.active_producers().await.unwrap().into_iter();
    producers.filter_map(|(id, producer)| Some((id.0, producer.transaction_start?.0))).collect()
}

fn runs<C: Debug>(count: u32, rng_seed: RngSeed, cases: impl Strategy<Value = C>, run: impl AsyncFn(C)) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let config = ProptestConfig {
        cases: count,
        rng_seed,
        max_shrink_iters: 200,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let test = |case| {
        runtime.block_on(run(case));
        Ok(())
    };
    TestRunner::new(config).run(&cases, test).unwrap();
}

#[test]
fn transactions_end_as_in_the_original() {
    runs(300, RngSeed::Fixed(1), cases(), run);
}

#[test]
#[ignore = "long"]
fn soak_transactions_end_as_in_the_original() {
    runs(5000, RngSeed::Random, cases(), run);
}

#[test]
fn a_crashed_leader_takes_over_the_records_after_a_trim() {
    runs(150, RngSeed::Fixed(1), crashes(), run_crash);
}

#[test]
#[ignore = "long"]
fn soak_a_crashed_leader_takes_over_the_records_after_a_trim() {
    runs(2000, RngSeed::Random, crashes(), run_crash);
}
