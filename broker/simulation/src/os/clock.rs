//! Simulated time, in whole milliseconds. It is the main thread's paused Tokio clock.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;

use super::{MachineId, threads};

/// The wall clock at the start: 2030-01-01.
const START_MS: i64 = 1_893_456_000_000;
/// `CLOCK_MONOTONIC` at the start. It is large, so that subtracting any timeout from it works.
pub(crate) const UPTIME_MS: u64 = 1 << 40;
const MACHINES_MAX: usize = 16;

static ORIGIN: OnceLock<Instant> = OnceLock::new();
static NOW_MS: AtomicU64 = AtomicU64::new(0);
static JUMPED_MS: AtomicI64 = AtomicI64::new(0);
static SKEWS_MS: [AtomicI64; MACHINES_MAX] = [const { AtomicI64::new(0) }; MACHINES_MAX];

pub(crate) fn start() {
    ORIGIN.get_or_init(Instant::now);
}

/// The time since the start.
pub(crate) fn now_ms() -> u64 {
    if threads::current().is_none()
        && let Some(origin) = ORIGIN.get()
        && tokio::runtime::Handle::try_current().is_ok()
    {
        NOW_MS.store(origin.elapsed().as_millis() as u64, Relaxed);
    }
    NOW_MS.load(Relaxed)
}

/// The main thread's instant at a time since the start.
pub(crate) fn instant(time_ms: u64) -> Instant {
    *ORIGIN.get().expect("the clock has started") + Duration::from_millis(time_ms)
}

/// Lets a task of the main thread sleep.
pub(crate) async fn sleep(duration_ms: u64) {
    tokio::time::sleep(Duration::from_millis(duration_ms)).await;
}

/// The correct wall clock.
pub(crate) fn wall_ms() -> i64 {
    START_MS + JUMPED_MS.load(Relaxed) + now_ms() as i64
}

pub(crate) fn wall_ms_of(machine: MachineId) -> i64 {
    wall_ms() + SKEWS_MS[machine].load(Relaxed)
}

/// Sets by how much a machine's wall clock is ahead.
pub(crate) fn set_skew(machine: MachineId, skew_ms: i64) {
    SKEWS_MS[machine].store(skew_ms, Relaxed);
}

/// Moves every wall clock forward.
pub(crate) fn jump(duration_ms: u64) {
    JUMPED_MS.fetch_add(duration_ms as i64, Relaxed);
}
