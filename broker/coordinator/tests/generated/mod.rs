//! Randomized simulation tests that run the real group coordinator, share coordinator and share partitions.
//!
//! A seed gives a [`Plan`]: a setup and a sequence of events. Members of every protocol join, pause, crash
//! and commit while logs are slow or refuse writes, coordinators fail over, and topics and the group are
//! deleted and created again. Models of Kafka's guarantees check every response. At the end the faults stop,
//! and the group must become stable and idle.
//!
//! Each kind of invariant violation (a `Fault`) has a name. Violations listed in `ci/known-failures.txt` are
//! tolerated, and any other fails the test and prints a minimized plan. To replay seed 7 and minimize the plan for
//! each of its violations, including known ones, run:
//!
//! ```sh
//! COORDINATOR_FIRST_SEED=7 COORDINATOR_SEEDS=1 \
//!     cargo nextest run --profile soak --run-ignored all --no-capture -p coordinator soak_coordinators_keep_their_guarantees
//! ```

mod fault;
mod generate;
mod member;
mod offsets;
mod operator;
mod plan;
mod regressions;
mod replay;
mod request;
mod settle;
mod shard;
mod share;
mod shrink;
mod topics;
mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fault::Fault;
use plan::Plan;

const CI_SEEDS: u64 = 400;
const SOAK_SEEDS: u64 = 20_000;

/// Reads the names of the violations that `ci/known-failures.txt` tolerates for this test.
fn known_failures() -> BTreeSet<String> {
    let list = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../ci/known-failures.txt"));
    let name = |line: &str| {
        let mut fields = line.split_whitespace();
        (fields.next()? == "coordinator").then(|| fields.next().expect("a fault's name").to_owned())
    };
    list.expect("ci/known-failures.txt").lines().filter_map(name).collect()
}

/// Minimizes the seed's plan for the violation called `name`, and formats the violation and the minimized plan.
fn explain(seed: u64, name: &str) -> String {
    let find = |plan: &Plan| world::run(plan).into_iter().find(|fault| fault.name == name);
    let plan = shrink::shrink(generate::plan(seed), |plan| find(plan).is_some());
    let Fault { detail, .. } = find(&plan).expect("a plan repeats its faults");
    format!("{name}, seed {seed}: {detail}\n  {:?}\n  {:?}", plan.setup, plan.events)
}

fn run_seeds(seeds: Range<u64>) {
    let mut seeds_by_fault = BTreeMap::<String, Vec<u64>>::new();
    for seed in seeds.clone() {
        for fault in world::run(&generate::plan(seed)) {
            seeds_by_fault.entry(fault.name).or_default().push(seed);
        }
    }

    let known = known_failures();
    let is_replay = seeds.end - seeds.start == 1;
    for (name, failed) in &seeds_by_fault {
        println!("{name} in {} of seeds {seeds:?}, first {:?}", failed.len(), &failed[..failed.len().min(5)]);
        if is_replay || !known.contains(name) {
            println!("{}", explain(failed[0], name));
        }
    }
    let unknown: Vec<_> = seeds_by_fault.keys().filter(|name| !known.contains(*name)).collect();
    assert!(unknown.is_empty(), "faults that are not in ci/known-failures.txt: {unknown:?}");
}

fn number_from_environment(name: &str, default: u64) -> u64 {
    let parse =
        |text: String| text.parse().unwrap_or_else(|_| panic!("{name} is '{text}'; expected a number"));
    std::env::var(name).map_or(default, parse)
}

#[test]
fn coordinators_keep_their_guarantees() {
    run_seeds(0..CI_SEEDS);
}

#[test]
fn a_seed_repeats_its_run() {
    for seed in 0..20 {
        let logs = || {
            let mut world = world::World::new(generate::plan(seed).setup);
            let outcomes: Vec<_> = generate::plan(seed)
                .events
                .iter()
                .map(|event| (world.apply(event).is_ok(), world.work()))
                .collect();
            (outcomes, world.groups.log.retained(), world.states.log.retained())
        };
        assert_eq!(logs(), logs(), "seed {seed}");
    }
}

#[test]
#[ignore = "long"]
fn soak_coordinators_keep_their_guarantees() {
    let first = number_from_environment("COORDINATOR_FIRST_SEED", CI_SEEDS);
    run_seeds(first..first + number_from_environment("COORDINATOR_SEEDS", SOAK_SEEDS));
}

#[test]
#[ignore = "long"]
fn soak_known_failures_still_fail() {
    let mut unseen = known_failures();
    for seed in 0..SOAK_SEEDS {
        if unseen.is_empty() {
            return;
        }
        for fault in world::run(&generate::plan(seed)) {
            unseen.remove(&fault.name);
        }
    }
    assert!(
        unseen.is_empty(),
        "no seed finds these any more; delete them from ci/known-failures.txt: {unseen:?}"
    );
}
