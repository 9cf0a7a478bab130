//! The state of one client instance, which limits how often it may subscribe and push.

use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Instance {
    /// The id of the subscription that the rest of the state belongs to.
    subscription_id: i32,
    subscribed: Option<Instant>,
    pushed: Option<Instant>,
    /// Whether the client's last push failed with an error that requires it to request its subscription again.
    must_subscribe: bool,
    terminated: bool,
}

/// The fields of a PushTelemetry request that decide whether it is accepted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Push {
    pub(super) subscription_id: i32,
    pub(super) terminating: bool,
    pub(super) is_codec_known: bool,
}

impl Instance {
    /// Resets the state if the client's subscription has changed.
    pub(super) fn under(self, subscription_id: i32) -> Self {
        if self.subscription_id == subscription_id {
            self
        } else {
            Self { subscription_id, ..Self::default() }
        }
    }

    pub(super) fn subscribe(&mut self, interval: Duration, now: Instant) -> Result<(), ResponseError> {
        if self.subscribed.max(self.pushed).is_some_and(|last| now < last + interval) && !self.must_subscribe
        {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        (self.subscribed, self.must_subscribe) = (Some(now), false);
        Ok(())
    }

    pub(super) fn push(&mut self, push: Push, interval: Duration, now: Instant) -> Result<(), ResponseError> {
        if std::mem::replace(&mut self.terminated, push.terminating) {
            return Err(ResponseError::InvalidRequest);
        }
        // Accept the first push after a subscription at any time, because clients add jitter to it. Later pushes must
        // be at least `interval` apart.
        let is_due = self.subscribed > self.pushed || self.pushed.is_none_or(|last| now >= last + interval);
        if is_due {
            self.pushed = Some(now);
        } else if !push.terminating {
            return Err(ResponseError::ThrottlingQuotaExceeded);
        }
        self.must_subscribe = push.subscription_id != self.subscription_id || !push.is_codec_known;
        match self.must_subscribe {
            false => Ok(()),
            true if push.subscription_id != self.subscription_id => Err(ResponseError::UnknownSubscriptionId),
            true => Err(ResponseError::UnsupportedCompressionType),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);
    const PUSH: Push = Push { subscription_id: 7, terminating: false, is_codec_known: true };

    #[test]
    fn early_requests_are_throttled_except_the_first_and_the_last_push() {
        let start = Instant::now();
        let mut instance = Instance::default().under(7);
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(instance.subscribe(INTERVAL, at(0)), Ok(()));
        assert_eq!(instance.subscribe(INTERVAL, at(1)), Err(ResponseError::ThrottlingQuotaExceeded));
        assert_eq!(instance.push(PUSH, INTERVAL, at(2)), Ok(()));
        assert_eq!(instance.push(PUSH, INTERVAL, at(11)), Err(ResponseError::ThrottlingQuotaExceeded));
        assert_eq!(instance.push(PUSH, INTERVAL, at(12)), Ok(()));
        assert_eq!(instance.push(Push { terminating: true, ..PUSH }, INTERVAL, at(13)), Ok(()));
        assert_eq!(instance.push(PUSH, INTERVAL, at(30)), Err(ResponseError::InvalidRequest));
    }

    #[test]
    fn a_client_with_an_outdated_subscription_may_subscribe_at_once() {
        let now = Instant::now();
        let mut instance = Instance::default().under(8);
        assert_eq!(instance.push(PUSH, INTERVAL, now), Err(ResponseError::UnknownSubscriptionId));
        assert_eq!(instance.subscribe(INTERVAL, now), Ok(()));
    }
}
