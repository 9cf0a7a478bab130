//! The limits on client connections that can change while the broker runs.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

/// The window over which `max.connection.creation.rate` is enforced. A whole window's quota of connections may be
/// accepted in one burst.
const BURST: Duration = Duration::from_secs(1);

/// `max.connections` and its related keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionLimits {
    pub(crate) total: usize,
    pub(crate) per_ip: usize,
    pub(crate) overrides: HashMap<IpAddr, usize>,
    pub(crate) per_second: u32,
    /// A dedicated inter-broker listener, which is exempt from `max.connections` and the connection creation rate.
    pub(crate) inter_broker_listener: Option<String>,
}

impl ConnectionLimits {
    /// Returns the maximum number of connections in total, and from `ip`.
    pub(super) fn counts(&self, listener: &str, ip: IpAddr) -> (usize, usize) {
        let total = if self.is_inter_broker(listener) { usize::MAX } else { self.total };
        let per_ip = self.overrides.get(&ip.to_canonical()).copied().unwrap_or(self.per_ip);
        (total, per_ip)
    }

    /// Returns how long a new connection must wait to respect `max.connection.creation.rate`. `turn` is the
    /// previous connection's time slot, and is advanced by one slot.
    pub(super) fn delay(&self, listener: &str, turn: &mut Instant, now: Instant) -> Duration {
        if self.is_inter_broker(listener) {
            return Duration::ZERO;
        }
        *turn = (*turn).max(now) + BURST / self.per_second.max(1);
        turn.saturating_duration_since(now + BURST)
    }

    pub(super) fn is_inter_broker(&self, listener: &str) -> bool {
        self.inter_broker_listener.as_deref() == Some(listener)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_beyond_a_seconds_worth_wait_except_for_replication() {
        let limits = ConnectionLimits {
            total: 1,
            per_ip: 1,
            overrides: HashMap::new(),
            per_second: 4,
            inter_broker_listener: Some("I".into()),
        };
        let now = Instant::now();
        let mut turn = now;
        let delays =
            ["A", "A", "A", "A", "A", "I", "A"].map(|name| limits.delay(name, &mut turn, now).as_millis());
        assert_eq!(delays, [0, 0, 0, 0, 250, 0, 500]);
        assert_eq!(limits.delay("A", &mut turn, now + 2 * BURST), Duration::ZERO);
    }
}
