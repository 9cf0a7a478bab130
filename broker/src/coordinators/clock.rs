//! The coordinators' time.

use std::time::{Duration, SystemTime};

use coordinator::journal::Millis;
use tokio::time::Instant;

/// Milliseconds since 1970, that never go back when the system's clock is set: sessions would end.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    started: Instant,
    started_at: Millis,
}

impl Clock {
    pub(super) fn start() -> Self {
        let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self { started: Instant::now(), started_at: millis(since_1970) }
    }

    pub(super) fn now(&self) -> Millis {
        self.started_at + millis(self.started.elapsed())
    }

    pub(super) fn instant(&self, at: Millis) -> Instant {
        let since_start = u64::try_from(at - self.started_at).unwrap_or(0);
        // A deadline centuries away need not be exact.
        self.started + Duration::from_millis(since_start.min(1 << 40))
    }
}

fn millis(duration: Duration) -> Millis {
    Millis::try_from(duration.as_millis()).unwrap_or(Millis::MAX)
}
