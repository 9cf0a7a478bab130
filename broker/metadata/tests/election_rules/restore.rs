//! Restores a cluster from snapshots of different times, drawn from a random history of the [model](super::model).

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use stateright::Model as _;

use super::cluster::ids;
use super::model::{Action, Elections, State};

const STEPS: usize = 40;
const RESTORES: usize = 12;

struct Moment {
    state: State,
    /// The high watermark on each replica's disk.
    checkpoints: [usize; 3],
}

fn draw_history(model: Elections, first: &State, random: &mut StdRng) -> Vec<Moment> {
    let mut state = first.clone();
    let mut checkpoints = [0; 3];
    let mut history = Vec::new();
    while history.len() < STEPS {
        let mut actions = Vec::new();
        model.actions(&state, &mut actions);
        let epoch = state.cluster.partition().leader_epoch.0;
        // Leaders diverge in the first steps, and replicas mostly catch up afterwards.
        let is_early = history.len() < STEPS / 4;
        let weight = |(id, action): &(i32, Action)| match action {
            Action::Append if state.log(*id).last() == Some(&epoch) => 1,
            Action::Stop if is_early && state.log(*id).last() == Some(&epoch) => 20,
            Action::Stop | Action::Crash(_) | Action::LeaveIsr => 1,
            Action::Fetch if is_early => 1,
            _ => 20,
        };
        let action = *actions.choose_weighted(random, weight).unwrap();
        let Some(next) = model.next_state(&state, action) else { continue };
        state = next;

        let partition = state.cluster.partition();
        for id in ids(&partition.isr) {
            let has_only_earlier_epochs = state.log(id).last() < Some(&partition.leader_epoch.0);
            if has_only_earlier_epochs || random.random_bool(0.05) {
                checkpoints[id as usize - 1] = state.committed.len();
            }
        }
        history.push(Moment { state: state.clone(), checkpoints });
    }
    history
}

/// Returns whether a snapshot had diverged from the committed records.
fn restore(history: &[Moment], random: &mut StdRng, seed: u64) -> bool {
    // The controller's snapshot, and then those of the brokers.
    let times = [(); 4].map(|()| random.random_range(0..STEPS));
    let committed = &history[*times.iter().min().unwrap()].state.committed;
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
        cluster.start_unclean(order[started - 1]);
        for &id in &order[..started] {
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

fn check(seeds: std::ops::Range<u64>) {
    for min_isr in [1, 2] {
        let model = Elections::with_min_isr(min_isr);
        let first = model.init_states().remove(0);
        let mut diverged = 0;
        for seed in seeds.clone() {
            let random = &mut StdRng::seed_from_u64(seed);
            let history = draw_history(model, &first, random);
            for _ in 0..RESTORES {
                diverged += usize::from(restore(&history, random, seed));
            }
        }
        println!("min.insync.replicas={min_isr}: {diverged} restores with a diverged snapshot");
        assert!(diverged > 0);
    }
}

#[test]
fn a_restore_keeps_the_records_that_were_committed_before_its_first_snapshot() {
    check(0..200);
}

#[test]
#[ignore = "long"]
fn soak_any_restore_keeps_the_records_that_were_committed_before_its_first_snapshot() {
    check(200..20_000);
}
