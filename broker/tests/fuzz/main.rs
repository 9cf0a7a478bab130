//! Runs each fuzz target for a few seconds with random mutations, without libFuzzer.

#![allow(
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

#[path = "../../fuzz/src/mutations.rs"]
mod mutations;
#[allow(dead_code, unreachable_pub, reason = "it is also the library of the fuzz workspace")]
#[path = "../../fuzz/src/mod.rs"]
mod targets;

use mutations::{EXTREMES, check, fuzz};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Limits the address space like `ulimit -v`, so that allocating by a forged length aborts the test.
fn limit_address_space() {
    setrlimit(Resource::As, Rlimit { current: Some(2 << 30), ..getrlimit(Resource::As) }).unwrap();
}

macro_rules! fuzz {
    ($($target:ident: $mutants:literal),*) => {$(
        #[test]
        fn $target() {
            limit_address_space();
            fuzz(&targets::$target::seeds(), targets::$target::run, $mutants);
        }
    )*};
}

fuzz!(batches: 5000, checkpoints: 400, indexes: 400, messages: 10_000, produce: 1500, properties: 2000, quorum: 2000, records: 10_000, sasl: 2000, segments: 400, snapshots: 300);
fuzz!(certificates: 500, fault_files: 1000, key_stores: 1000, manifests: 200, patterns: 150);

#[test]
fn the_seeds_are_valid_so_that_their_mutations_reach_the_parsers() {
    fn assert_valid(seeds: &[Vec<u8>], accepts: fn(&[u8]) -> bool) {
        for seed in seeds {
            assert!(accepts(seed), "{}", seed.escape_ascii());
        }
    }
    assert_valid(&targets::certificates::seeds(), targets::certificates::accepts);
    assert_valid(&targets::fault_files::seeds(), targets::fault_files::accepts);
    assert_valid(&targets::key_stores::seeds(), targets::key_stores::accepts);
    assert_valid(&targets::manifests::seeds(), targets::manifests::accepts);
    assert_valid(&targets::patterns::seeds(), targets::patterns::accepts);
}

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
