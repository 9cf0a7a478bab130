//! Clocks and sleeping.

use libc::{c_int, timespec};

use super::arguments::Pointer;
use crate::os::clock::{UPTIME_MS, now_ms};
use crate::os::files::wall_ms;
use crate::os::threads;

/// The simulated time at which a timeout ends, rounded up. An absolute one is on `CLOCK_MONOTONIC`.
pub(super) fn deadline_ms(time: timespec, is_absolute: bool) -> u64 {
    let time_ms =
        (time.tv_sec as u64).saturating_mul(1000).saturating_add((time.tv_nsec as u64).div_ceil(1_000_000));
    if is_absolute { time_ms.saturating_sub(UPTIME_MS) } else { now_ms().saturating_add(time_ms) }
}

replace! {
    fn [clock_gettime](clock: c_int, time: Pointer<timespec>) -> c_int {
        let is_wall_clock = matches!(clock, libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE);
        let time_ms = if is_wall_clock { wall_ms() } else { (UPTIME_MS + now_ms()) as i64 };
        time.set(timespec { tv_sec: time_ms / 1000, tv_nsec: time_ms % 1000 * 1_000_000 });
        Ok(0)
    }

    fn [nanosleep](time: Pointer<timespec>, left: Pointer<timespec>) -> c_int {
        threads::block(None, time.get().map(|time| deadline_ms(time, false)));
        Ok(0)
    }

    fn [clock_nanosleep](clock: c_int, flags: c_int, time: Pointer<timespec>, left: Pointer<timespec>) -> c_int {
        threads::block(None, time.get().map(|time| deadline_ms(time, flags == libc::TIMER_ABSTIME)));
        Ok(0)
    }
}
