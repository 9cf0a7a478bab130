//! The limits on client connections that can change while the broker runs.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

/// Connections may be this far ahead of their rate.
const BURST: Duration = Duration::from_secs(1);

/// `max.connections` and its related keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionLimits {
    pub(crate) total: usize,
    pub(crate) per_ip: usize,
    pub(crate) overrides: HashMap<IpAddr, usize>,
    pub(crate) per_second: u32,
    /// The listeners that keep the static limits, so that a bad dynamic value can be corrected through them.
    pub(crate) controller_listeners: Vec<String>,
    /// A listener for replication only, to which the total and the rate do not apply.
    pub(crate) inter_broker_listener: Option<String>,
}

impl ConnectionLimits {
    /// The limits in total and for `ip`, unless the listener keeps the static ones.
    pub(super) fn counts(&self, listener: &str, ip: IpAddr) -> Option<(usize, usize)> {
        let total = if self.is_inter_broker(listener) { usize::MAX } else { self.total };
        let per_ip = self.overrides.get(&ip.to_canonical()).copied().unwrap_or(self.per_ip);
        (!self.is_controller(listener)).then_some((total, per_ip))
    }

    /// Advances `turn`, the time at which the previous connection was due, and returns this one's delay.
    pub(super) fn delay(&self, listener: &str, turn: &mut Instant, now: Instant) -> Duration {
        if self.is_controller(listener) || self.is_inter_broker(listener) {
            return Duration::ZERO;
        }
        *turn = (*turn).max(now) + BURST / self.per_second.max(1);
        turn.saturating_duration_since(now + BURST)
    }

    fn is_controller(&self, listener: &str) -> bool {
        self.controller_listeners.iter().any(|name| name.eq_ignore_ascii_case(listener))
    }

    fn is_inter_broker(&self, listener: &str) -> bool {
        self.inter_broker_listener.as_deref() == Some(listener)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_beyond_a_seconds_worth_wait_except_on_internal_listeners() {
        let limits = ConnectionLimits {
            total: 1,
            per_ip: 1,
            overrides: HashMap::new(),
            per_second: 4,
            controller_listeners: vec!["C".into()],
            inter_broker_listener: Some("I".into()),
        };
        let now = Instant::now();
        let mut turn = now;
        let delays = ["A", "A", "A", "A", "A", "C", "I", "A"]
            .map(|name| limits.delay(name, &mut turn, now).as_millis());
        assert_eq!(delays, [0, 0, 0, 0, 250, 0, 0, 500]);
        assert_eq!(limits.delay("A", &mut turn, now + 2 * BURST), Duration::ZERO);
    }
}
