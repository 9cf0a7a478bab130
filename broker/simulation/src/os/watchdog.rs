//! Ends a run in which simulated time cannot advance, because a thread or task spins.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use super::clock;
use super::process::ProcessId;

/// The CPU time that one simulated millisecond may take. The slowest, which write ballasts in a debug build, take a
/// fraction of it. Other programs on the machine do not count.
const CPU_SECONDS_MAX: i64 = 10;

static TIME_MS: AtomicU64 = AtomicU64::new(0);
static LAST_PROCESS: AtomicUsize = AtomicUsize::new(0);

/// Notes that a thread of `process` runs, or with `None` the main thread.
pub(super) fn note_turn(process: Option<ProcessId>) {
    TIME_MS.store(clock::now_ms(), Relaxed);
    if let Some(process) = process {
        LAST_PROCESS.store(process, Relaxed);
    }
}

/// Calls `on_spin`, on a thread of its own, with the simulated time and the process that ran last.
pub(crate) fn start(on_spin: fn(u64, ProcessId)) {
    std::thread::spawn(move || {
        let cpu_seconds = || clock_gettime(ClockId::ProcessCPUTime).tv_sec;
        let mut since = (TIME_MS.load(Relaxed), cpu_seconds());
        loop {
            std::thread::sleep(Duration::from_millis(500));
            let now = (TIME_MS.load(Relaxed), cpu_seconds());
            if now.0 != since.0 {
                since = now;
            } else if now.1 - since.1 > CPU_SECONDS_MAX {
                return on_spin(now.0, LAST_PROCESS.load(Relaxed));
            }
        }
    });
}
