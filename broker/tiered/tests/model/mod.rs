//! A model-based test of `storage` and `tiered`. It runs random operations against the real code, with up to three
//! replicas and an object store, and checks the results against an in-memory model of what was written. This crate's
//! `README.md` explains how to run it.

mod cluster;
mod coverage;
mod failure;
mod machine;
mod oracle;
mod random;
mod regressions;
mod sequence;

use std::collections::BTreeMap;
use std::ops::Range;

use coverage::Coverage;
use failure::{Failure, Kind};
use sequence::{Sequence, generate, shrink};

/// The seeds of every CI run.
const CI_SEEDS: Range<u64> = 0..200;

fn variable(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    Some(value.parse().expect("MODEL_SEED, MODEL_FIRST_SEED, MODEL_SEEDS and MODEL_SHRINK are numbers"))
}

/// Shrinks the failing operation sequence of `seed` to a shorter sequence that violates the same invariant.
fn shrunk(seed: u64, failure: Failure) -> (Sequence, Failure) {
    let mut last = failure;
    let sequence = shrink(generate(seed), |candidate| {
        let failure = cluster::run(candidate, &mut Coverage::default()).err();
        failure.filter(|failure| failure.kind == last.kind).map(|failure| last = failure).is_some()
    });
    (sequence, last)
}

/// Runs each seed and asserts that none fails. Shrinks at most `shrunk_max` failures of each kind.
fn check_seeds(seeds: impl Iterator<Item = u64>, shrunk_max: u64) -> Coverage {
    let mut coverage = Coverage::default();
    let mut failed = BTreeMap::<Kind, Vec<u64>>::new();
    for seed in seeds {
        match cluster::run(&generate(seed), &mut coverage) {
            Ok(()) => {}
            Err(failure) => {
                println!("seed {seed}: {failure}");
                let same_kind = failed.entry(failure.kind).or_default();
                same_kind.push(seed);
                if same_kind.len() as u64 <= shrunk_max {
                    let (sequence, failure) = shrunk(seed, failure);
                    println!("  shrunk, it fails with {failure}\n{sequence}");
                }
            }
        }
    }

    println!("{coverage}");
    assert!(failed.is_empty(), "these seeds fail, and MODEL_SEED replays one: {failed:?}");
    coverage
}

#[test]
fn fixed_seeds_pass() {
    let coverage = check_seeds(CI_SEEDS, 1);
    assert_eq!(coverage.gaps(), [""; 0], "these never took effect, or were never met");
}

/// Checks that runs are deterministic, because shrinking a failing sequence depends on it.
#[test]
fn a_seed_does_the_same_in_every_run() {
    let run = || {
        let mut coverage = Coverage::default();
        let results = (0..8).map(|seed| cluster::run(&generate(seed), &mut coverage).map_err(|it| it.kind));
        (results.collect::<Vec<_>>(), coverage.to_string())
    };
    assert_eq!(run(), run());
}

/// Runs many random seeds. If `MODEL_SEED` is set, runs only that seed, shrinks its sequence if it fails, and prints
/// the state after each operation.
#[test]
#[ignore = "long"]
fn soak_random_seeds_pass() {
    if let Some(seed) = variable("MODEL_SEED") {
        let failure = cluster::run(&generate(seed), &mut Coverage::default()).err();
        let sequence = failure.map_or_else(|| generate(seed), |failure| shrunk(seed, failure).0);
        println!("{:?}", sequence.setup);
        let failure = cluster::run(&sequence, &mut Coverage::tracing()).err();
        return assert_eq!(failure.map(|failure| failure.to_string()), None);
    }

    let first = variable("MODEL_FIRST_SEED").unwrap_or_else(|| u64::from(rand::random::<u32>()));
    let seeds = first..first + variable("MODEL_SEEDS").unwrap_or(2000);
    println!("seeds {seeds:?}");
    check_seeds(seeds, variable("MODEL_SHRINK").unwrap_or(1));
}
