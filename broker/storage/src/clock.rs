//! The time that records and files are judged by.

use std::time::{SystemTime, UNIX_EPOCH};

/// Milliseconds since 1970, as Kafka counts.
#[must_use]
pub fn now_ms() -> i64 {
    if let Some(environment) = crate::simulation::current() {
        return environment.now_ms();
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
