//! Seeded random mutations, with which the tests run the targets without libFuzzer. `SEED` sets the random seed.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// The largest and smallest numbers as integers, varints and text.
pub(crate) const EXTREMES: [&[u8]; 9] = [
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

pub(crate) fn check(run: fn(&[u8]), input: &[u8]) {
    assert!(std::panic::catch_unwind(|| run(input)).is_ok(), "the input was {input:?}");
}

/// Runs the seeds, and then `mutants` inputs that are derived from them.
pub(crate) fn fuzz(seeds: &[Vec<u8>], run: fn(&[u8]), mutants: usize) {
    seeds.iter().for_each(|seed| check(run, seed));
    let mut random = StdRng::seed_from_u64(std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap()));
    for seed in seeds.iter().cycle().take(mutants) {
        let mut input = seed.clone();
        (0..random.random_range(1..4)).for_each(|_| mutate(&mut input, &mut random));
        check(run, &input);
    }
}
