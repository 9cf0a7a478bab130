//! The fuzz targets. Each module has a `seeds` function that returns valid inputs, and a `run` function that panics
//! if an input exposes a bug. The broker's `fuzz` test also includes this module.

pub mod batches;
pub mod certificates;
pub mod checkpoints;
pub mod fault_files;
pub mod indexes;
pub mod key_stores;
mod log_directory;
pub mod manifests;
pub mod messages;
pub mod patterns;
pub mod produce;
pub mod properties;
pub mod quorum;
pub mod records;
pub mod sasl;
pub mod segments;
pub mod snapshots;

use std::path::Path;

use tempfile::TempDir;

/// Adds a target's seeds to the directory in which cargo-fuzz keeps its corpus.
pub fn write_corpus(target: &str, seeds: Vec<Vec<u8>>) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
    std::fs::create_dir_all(&directory).unwrap();
    for (number, seed) in seeds.iter().enumerate() {
        std::fs::write(directory.join(format!("seed-{number}")), seed).unwrap();
    }
}

/// Creates a temporary directory, in `/dev/shm` if possible so that fsync is fast.
fn scratch() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

/// Selects one of `choices` by the input's first byte, and returns it with the rest of the input.
fn choose<'a, T>(choices: &'a [T], input: &'a [u8]) -> Option<(&'a T, &'a [u8])> {
    input.split_first().map(|(first, rest)| (&choices[usize::from(*first) % choices.len()], rest))
}
