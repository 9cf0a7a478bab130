//! Remembers which listeners refuse connections for lack of room.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A listener at its limit accepts a connection whenever another ends, so one success does not end the problem.
const QUIET: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<BTreeMap<String, Refusal>>);

#[derive(Debug)]
struct Refusal {
    reason: &'static str,
    at: Instant,
    has_accepted_since: bool,
}

impl Refusals {
    pub(super) fn refused(&self, listener: &str, reason: &'static str) {
        self.0
            .lock()
            .insert(listener.to_owned(), Refusal { reason, at: Instant::now(), has_accepted_since: false });
    }

    pub(super) fn accepted(&self, listener: &str) {
        if let Some(refusal) = self.0.lock().get_mut(listener) {
            refusal.has_accepted_since = true;
        }
    }

    pub(crate) fn problems(&self) -> Vec<String> {
        let mut refusals = self.0.lock();
        refusals.retain(|_, refusal| !refusal.has_accepted_since || refusal.at.elapsed() < QUIET);
        refusals
            .iter()
            .map(|(name, it)| format!("listener {name} refuses connections: {}", it.reason))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_refusal_is_reported_until_its_own_listener_has_accepted_and_a_minute_has_passed() {
        let refusals = Refusals::default();
        refusals.refused("A", "it is full");
        refusals.accepted("B");
        tokio::time::advance(QUIET).await;
        assert_eq!(refusals.problems(), ["listener A refuses connections: it is full"]);

        refusals.refused("A", "it is full");
        refusals.accepted("A");
        assert_eq!(refusals.problems().len(), 1);
        tokio::time::advance(QUIET).await;
        assert_eq!(refusals.problems().len(), 0);
    }
}
