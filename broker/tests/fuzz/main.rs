//! Runs each fuzz target for a few seconds with random mutations, without libFuzzer. `SEED` sets the random seed.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a test fails by panicking")]

#[allow(dead_code, unreachable_pub, reason = "it is also the library of the fuzz workspace")]
#[path = "../../fuzz/src/mod.rs"]
mod targets;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The largest and smallest numbers as integers, varints and text.
const EXTREMES: [&[u8]; 9] = [
    &[0x7f, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff, 0x07],
    &[0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0x80, 0, 0, 0, 0, 0, 0, 0],
    &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1],
    &[0xff; 4],
    &[0; 4],
    b"9223372036854775807",
    b"-1",
];

fn mutate(input: &mut Vec<u8>, random: &mut StdRng) {
    let at = random.random_range(0..=input.len());
    let byte = [random.random()];
    let extreme = EXTREMES[random.random_range(0..EXTREMES.len())];
    let (removed, inserted): (usize, &[u8]) = match random.random_range(0..8) {
        0..=2 => (1, &byte),
        3 | 4 => (extreme.len(), extreme),
        5 => (1, extreme),
        6 => (random.random_range(1..16), &[]),
        _ => (input.len(), &[]),
    };
    input.splice(at..input.len().min(at + removed), inserted.iter().copied());
}

/// Limits the address space like `ulimit -v`, so that allocating by a forged length aborts the test.
fn limit_address_space() {
    setrlimit(Resource::As, Rlimit { current: Some(2 << 30), ..getrlimit(Resource::As) }).unwrap();
}

fn check(run: fn(&[u8]), input: &[u8]) {
    assert!(std::panic::catch_unwind(|| run(input)).is_ok(), "the input was {input:?}");
}

fn fuzz(seeds: &[Vec<u8>], run: fn(&[u8]), mutants: usize) {
    limit_address_space();
    seeds.iter().for_each(|seed| check(run, seed));
    let mut random = StdRng::seed_from_u64(std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap()));
    for seed in seeds.iter().cycle().take(mutants) {
        let mut input = seed.clone();
        (0..random.random_range(1..4)).for_each(|_| mutate(&mut input, &mut random));
        check(run, &input);
    }
}

macro_rules! fuzz {
    ($($target:ident: $mutants:literal),*) => {$(
        #[test]
        fn $target() {
            fuzz(&targets::$target::seeds(), targets::$target::run, $mutants);
        }
    )*};
}

fuzz!(batches: 5000, checkpoints: 400, indexes: 400, messages: 10_000, produce: 1500, properties: 2000, quorum: 2000, records: 10_000, sasl: 2000, segments: 400, snapshots: 300);

#[test]
fn no_length_of_any_message_and_version_exhausts_the_address_space() {
    limit_address_space();
    for seed in targets::messages::seeds() {
        // Find the array lengths in the seed. They are 1 or 2, encoded as an int32 or as a compact length (N + 1).
        for at in 3..seed.len() {
            let (removed, length) = match seed[at..] {
                [0, 0, 0, 1 | 2, ..] => (4, EXTREMES[0]),
                [2 | 3, ..] => (1, EXTREMES[1]),
                _ => continue,
            };
            check(targets::messages::run, &[&seed[..at], length, &seed[at + removed..]].concat());
        }
    }
}
