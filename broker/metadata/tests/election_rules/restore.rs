//! Restores a cluster from snapshots of different times, drawn from a random history of the [model](super::model).

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use stateright::Model as _;

use super::cluster::ids;
use super::model::{Action, Elections, State, common_length};

const STEPS: usize = 40;
const RESTORES: usize = 12;

#[derive(Clone)]
struct Moment {
    state: State,
    /// The high watermark on each replica's disk.
    checkpoints: [usize; 3],
    /// The committed records up to the last one that the leader which wrote it has committed.
    acknowledged: Vec<i32>,
}

impl Moment {
    fn after(&self, state: State, random: &mut StdRng) -> Self {
        let partition = state.cluster.partition();
        let epoch = partition.leader_epoch.0;
        let mut checkpoints = self.checkpoints;
        for (id, checkpoint) in (1..).zip(&mut checkpoints) {
            *checkpoint = common_length(&self.state.log(id)[..*checkpoint], state.log(id));
            let is_requested = state.log(id)[..*checkpoint].last() != Some(&epoch);
            if ids(&partition.isr).contains(&id) && (is_requested || random.random_bool(0.05)) {
                *checkpoint = common_length(&state.committed, state.log(id));
            }
        }
        let mut acknowledged = state.committed.clone();
        if acknowledged.last() != Some(&epoch) {
            acknowledged.truncate(common_length(&self.acknowledged, &state.committed));
        }
        Self { state, checkpoints, acknowledged }
    }
}

/// Leaders diverge in the first steps, and replicas mostly catch up afterwards.
fn weight_of_crashes(step: usize, state: &State, (id, action): (i32, Action)) -> u32 {
    let is_early = step < STEPS / 4;
    let has_written = state.log(id).last() == Some(&state.cluster.partition().leader_epoch.0);
    match action {
        Action::ElectUnclean => 0,
        Action::Append if has_written => 1,
        Action::Stop if is_early && has_written => 20,
        Action::Stop | Action::Crash(_) | Action::LeaveIsr => 1,
        Action::Fetch if is_early => 1,
        _ => 20,
    }
}

/// The replicas that have a committed record stop in the first steps, so that another one is elected.
fn weight_of_unclean_elections(step: usize, state: &State, (id, action): (i32, Action)) -> u32 {
    let is_early = step < STEPS / 3;
    let has_committed = !state.committed.is_empty() && state.log(id).starts_with(&state.committed);
    match action {
        Action::Stop if is_early && has_committed => 100,
        Action::Start | Action::Fetch if is_early && !state.committed.is_empty() => 1,
        Action::LeaveIsr if is_early && state.log(id).is_empty() => 10,
        Action::ElectUnclean => 20,
        _ => weight_of_crashes(STEPS, state, (id, action)),
    }
}

/// The leaders stop after each commit, and the next one is elected uncleanly.
fn weight_of_alternating_leaders(_: usize, state: &State, (id, action): (i32, Action)) -> u32 {
    let has_committed = state.committed.last() == Some(&state.cluster.partition().leader_epoch.0);
    match action {
        Action::Stop if has_committed && state.cluster.leader() == Some(id) => 100,
        Action::ElectUnclean => 100,
        Action::Fetch | Action::JoinIsr if !has_committed => 20,
        Action::Append | Action::Start | Action::LeaveIsr => 20,
        _ => 1,
    }
}

type Weight = fn(usize, &State, (i32, Action)) -> u32;

fn draw_history(model: Elections, first: &State, weight: Weight, random: &mut StdRng) -> Vec<Moment> {
    let mut moment = Moment { state: first.clone(), checkpoints: [0; 3], acknowledged: Vec::new() };
    let mut history = Vec::new();
    while history.len() < STEPS {
        let state = &moment.state;
        let mut actions = Vec::new();
        model.actions(state, &mut actions);
        if state.cluster.leader().is_none() {
            actions.push((1, Action::ElectUnclean));
        }
        let action =
            *actions.choose_weighted(random, |action| weight(history.len(), state, *action)).unwrap();
        let Some(next) = model.next_state(state, action) else { continue };
        moment = moment.after(next, random);
        history.push(moment.clone());
    }
    history
}

/// The times of the controller's snapshot and of those of the brokers, and the records that must stay.
type Restore<'a> = ([usize; 4], &'a [i32]);

fn restore_of_all<'a>(history: &'a [Moment], random: &mut StdRng) -> Restore<'a> {
    let times = [(); 4].map(|()| random.random_range(0..STEPS));
    (times, &history[*times.iter().min().unwrap()].state.committed)
}

fn restore_of_acknowledged<'a>(history: &'a [Moment], random: &mut StdRng) -> Restore<'a> {
    let (times, _) = restore_of_all(history, random);
    (times, &history[*times.iter().min().unwrap()].acknowledged)
}

/// All nodes crash, and one broker goes back to an earlier time.
fn restore_of_one<'a>(history: &'a [Moment], random: &mut StdRng) -> Restore<'a> {
    let crash = random.random_range(STEPS / 2..STEPS);
    let mut times = [crash; 4];
    times[random.random_range(1..4)] = random.random_range(0..crash);
    (times, &history[crash].acknowledged)
}

/// All nodes crash, and lose nothing.
fn crash_of_all<'a>(history: &'a [Moment], random: &mut StdRng) -> Restore<'a> {
    let crash = random.random_range(0..STEPS);
    ([crash; 4], &history[crash].state.committed)
}

/// Returns whether a snapshot had diverged from the committed records. The controller changes again before the step
/// `failover` of the recovery.
fn recover(
    history: &[Moment],
    (times, committed): Restore<'_>,
    failover: Option<usize>,
    random: &mut StdRng,
    seed: u64,
) -> bool {
    let snapshot = |id: i32| &history[times[id as usize]];
    let log = |id| snapshot(id).state.log(id);
    let mut cluster = snapshot(0).state.cluster.clone();
    let partition = cluster.partition().clone();
    let mut trusted = [&partition.isr, &partition.eligible, &partition.last_eligible].into_iter().flatten();
    let must_keep_records = trusted.any(|broker| log(broker.0).starts_with(committed));

    cluster.fail_over();
    if random.random_bool(0.5) {
        // With a broker that still runs, dead ones are fenced one by one.
        cluster.unfence(4);
    }
    let mut order = [1, 2, 3];
    order.shuffle(random);
    cluster.stop(&order[..random.random_range(0..=3)]);
    if random.random_bool(0.5) {
        cluster.expire();
    }
    order.shuffle(random);
    for started in 1..=3 {
        if failover == Some(started) {
            cluster.fail_over();
        }
        cluster.start_unclean(order[started - 1]);
        for &id in &order[..started] {
            cluster.unfence(id);
            cluster.report_committed(id, 0, log(id), snapshot(id).checkpoints[id as usize - 1]);
        }
    }

    let (leader, logs) = (cluster.leader().unwrap(), [1, 2, 3].map(log));
    assert!(
        log(leader).starts_with(committed) || !must_keep_records,
        "seed {seed}: broker {leader} leads without {committed:?}; the logs are {logs:?}, and the metadata {partition:?}"
    );
    must_keep_records && logs.iter().any(|log| !log.starts_with(committed) && !committed.starts_with(log))
}

fn check(
    seeds: std::ops::Range<u64>,
    weight: Weight,
    restore: for<'a> fn(&'a [Moment], &mut StdRng) -> Restore<'a>,
    has_failover: bool,
) {
    for min_isr in [1, 2] {
        let model = Elections::with_min_isr(min_isr);
        let first = model.init_states().remove(0);
        let mut diverged = 0;
        for seed in seeds.clone() {
            let random = &mut StdRng::seed_from_u64(seed);
            let history = draw_history(model, &first, weight, random);
            for _ in 0..RESTORES {
                let failover = has_failover.then(|| random.random_range(1..=3));
                diverged += usize::from(recover(&history, restore(&history, random), failover, random, seed));
            }
        }
        println!("min.insync.replicas={min_isr}: {diverged} restores with a diverged snapshot");
        assert!(diverged > 0);
    }
}

#[test]
fn a_restore_keeps_the_records_that_were_committed_before_its_first_snapshot() {
    check(0..200, weight_of_crashes, restore_of_all, false);
}

#[test]
#[ignore = "long"]
fn soak_any_restore_keeps_the_records_that_were_committed_before_its_first_snapshot() {
    check(200..20_000, weight_of_crashes, restore_of_all, false);
}

#[test]
fn one_snapshot_from_before_an_unclean_election_replaces_no_acknowledged_record() {
    check(0..50, weight_of_unclean_elections, restore_of_one, false);
}

#[test]
#[ignore = "long"]
fn soak_no_snapshot_from_before_an_unclean_election_replaces_an_acknowledged_record() {
    check(50..10_000, weight_of_unclean_elections, restore_of_one, false);
}

#[test]
fn a_controller_change_during_a_recovery_costs_no_acknowledged_record() {
    check(0..200, weight_of_crashes, restore_of_acknowledged, true);
}

#[test]
#[ignore = "long"]
fn soak_no_controller_change_during_a_recovery_costs_an_acknowledged_record() {
    check(200..10_000, weight_of_crashes, restore_of_acknowledged, true);
}

#[test]
fn a_crash_undoes_no_unclean_election() {
    for has_failover in [false, true] {
        check(0..200, weight_of_alternating_leaders, crash_of_all, has_failover);
    }
}

#[test]
#[ignore = "long"]
fn soak_no_crash_undoes_an_unclean_election() {
    for has_failover in [false, true] {
        check(200..5_000, weight_of_alternating_leaders, crash_of_all, has_failover);
    }
}
