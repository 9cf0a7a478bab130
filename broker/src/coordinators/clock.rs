//! The clock that the coordinators use.

use std::time::Duration;

use coordinator::journal::Millis;
use storage::now_ms;
use tokio::time::Instant;

/// The smallest difference between the wall clock and the monotonic clock that is taken to mean that the wall clock
/// was reset. Smaller differences arise just because the two clocks are not read at the same instant.
const STEP_MS_MIN: Millis = 100;

/// Monotonic milliseconds, starting from the wall clock's value. Used for timeouts, never for stored
/// timestamps.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    started: Instant,
    started_at: Millis,
}

impl Clock {
    pub(super) fn start() -> Self {
        Self { started: Instant::now(), started_at: now_ms() }
    }

    pub(super) fn now(&self) -> Millis {
        self.started_at + Millis::try_from(self.started.elapsed().as_millis()).unwrap_or(Millis::MAX)
    }

    /// Returns how far the wall clock has been stepped since this clock was created. A negative value means that it
    /// was set back.
    pub(super) fn wall_offset(&self) -> Millis {
        let offset_ms = now_ms() - self.now();
        if offset_ms.abs() < STEP_MS_MIN { 0 } else { offset_ms }
    }

    pub(super) fn instant(&self, at: Millis) -> Instant {
        let since_start = u64::try_from(at - self.started_at).unwrap_or(0);
        // Cap far-off deadlines, so that the `Instant` cannot overflow.
        self.started + Duration::from_millis(since_start.min(1 << 40))
    }
}
