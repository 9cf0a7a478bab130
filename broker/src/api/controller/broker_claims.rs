//! Tracks broker registrations that were rejected because another process has an active session with the same id.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use uuid::Uuid;
use wire::ids::BrokerId;

/// The longest time that a heartbeat is assumed to be in flight. A heartbeat that arrives this soon after a duplicate
/// registration may have been sent before it, and so does not prove that the registered broker is still running.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(1);
/// A refused registration is forgotten if it is not retried within this time.
const EXPIRY: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Claim {
    first: Instant,
    last: Instant,
    /// Whether the registered broker and the process that wants its id were seen running at the same time.
    is_conflict: bool,
}

/// The refused duplicate registrations, by broker id and incarnation id.
#[derive(Debug, Default)]
pub(super) struct BrokerClaims(Mutex<BTreeMap<(BrokerId, Uuid), Claim>>);

impl BrokerClaims {
    /// Records a rejected duplicate registration, and returns whether the already registered broker is known to be
    /// running.
    pub(super) fn refused(&self, id: BrokerId, incarnation: Uuid, now: Instant) -> bool {
        let mut claims = self.0.lock();
        claims.retain(|_, claim| now - claim.last < EXPIRY);
        let claim =
            claims.entry((id, incarnation)).or_insert(Claim { first: now, last: now, is_conflict: false });
        claim.last = now;
        claim.is_conflict
    }

    pub(super) fn registered(&self, id: BrokerId, incarnation: Uuid) {
        let mut claims = self.0.lock();
        if claims.contains_key(&(id, incarnation)) {
            claims.retain(|(claimed, _), _| *claimed != id);
        }
    }

    /// Records a heartbeat of the registered process that arrived at `at`.
    pub(super) fn heartbeat(&self, id: BrokerId, at: Instant) {
        for (_, claim) in self.0.lock().range_mut((id, Uuid::nil())..=(id, Uuid::max())) {
            claim.is_conflict |= at > claim.first + IN_FLIGHT_MAX;
        }
    }

    /// Returns the broker ids that two running processes are both trying to use.
    pub(super) fn conflicts(&self, now: Instant) -> BTreeSet<BrokerId> {
        let claims = self.0.lock();
        let current = claims.iter().filter(|(_, claim)| claim.is_conflict && now - claim.last < EXPIRY);
        current.map(|((id, _), _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_heartbeat_shows_that_both_processes_run() {
        let claims = BrokerClaims::default();
        let id = BrokerId(2);
        let incarnation = Uuid::from_u128(7);
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        assert!(!claims.refused(id, incarnation, start));
        claims.heartbeat(id, at(500));
        claims.heartbeat(BrokerId(3), at(2000));
        assert!(!claims.refused(id, incarnation, at(2100)));

        claims.heartbeat(id, at(2500));
        assert!(claims.refused(id, incarnation, at(2600)));
        assert_eq!(claims.conflicts(at(3000)), [id].into());
        assert!(claims.conflicts(at(2600) + EXPIRY).is_empty());
    }
}
