//! Runs a simulation deterministically from a seed.
//!
//! tokio randomizes the order in which `select!` polls branches and `watch` wakes tasks. Setting its seed directly
//! requires `tokio_unstable`, which would also apply to the broker build. By default tokio derives the seed from the
//! standard library's hash keys and a per-process counter, so this module fixes the hash keys and runs each
//! simulation in a new process.

use std::ops::Range;
use std::process::Command;

/// The name of the test that a child process runs to simulate the seed in `$SEED`.
const TEST: &str = "controllers_agree";

/// Overrides getrandom(2) with constant bytes, to make the standard library's hash keys deterministic. The
/// standard library calls it through a weak symbol to allow such overrides.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    // SAFETY: callers of getrandom(2) pass a buffer with `length` writable bytes.
    unsafe { buffer.write_bytes(7, length) };
    length.cast_signed()
}

/// Runs one seed's future in this process, on a paused clock.
pub(crate) fn block_on(run: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(run);
}

/// Runs a seed in a child process and returns its trace.
pub(crate) fn play(seed: u64) -> String {
    play_in(TEST, seed)
}

/// Like [`play`], for any test that reads `$SEED`.
pub(crate) fn play_in(name: &str, seed: u64) -> String {
    let mut test = Command::new(std::env::current_exe().unwrap());
    let output = test.args([name, "--exact", "--nocapture"]).env("SEED", seed.to_string()).output().unwrap();
    let trace = String::from_utf8(output.stderr).unwrap();
    // Also search the output for panics, because a panic in a spawned task does not change the exit status.
    assert!(
        output.status.success() && trace.contains("all agree") && !trace.contains("panicked"),
        "{trace}\nseed {seed} fails; again: SEED={seed} cargo nextest run -p metadata {name}"
    );
    trace
}

/// Runs seeds one after the other.
pub(crate) fn play_each(seeds: impl Iterator<Item = u64>) {
    seeds.for_each(|seed| drop(play(seed)));
}

/// Runs seeds on all processors.
pub(crate) fn play_all(seeds: Range<u64>) {
    let processors = std::thread::available_parallelism().unwrap().get();
    std::thread::scope(|threads| {
        for first in 0..processors {
            let share = seeds.clone().skip(first).step_by(processors);
            threads.spawn(|| play_each(share));
        }
    });
}
