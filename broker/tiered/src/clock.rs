//! The monotonic clock used to schedule listings, uploads and cleanups.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// The current instant. In a [simulation](storage::simulation), it follows the simulated clock.
pub(crate) fn now() -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    match storage::simulation::current() {
        Some(environment) => *ORIGIN + Duration::from_millis(environment.now_ms().unsigned_abs()),
        None => Instant::now(),
    }
}
