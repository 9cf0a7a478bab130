//! Throttles a connection that exceeds a quota. As in KIP-219, the response carries the throttle time, and
//! the next request waits until it has passed.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::RequestContext;
use super::select::lazy_sleep;
use crate::quotas::{Account, Meter, Quota};

/// The throttling state for one request: the time until which its connection is throttled, and the quotas that apply.
#[derive(Clone, Debug)]
pub struct Throttle {
    until: Option<Arc<Mutex<Option<Instant>>>>,
    meter: Option<Meter>,
}

impl Default for Throttle {
    fn default() -> Self {
        Self { until: Some(Arc::default()), meter: None }
    }
}

impl Throttle {
    /// The throttle of a connection to which no quota has applied yet. It has no shared state to update for each
    /// request.
    pub(super) const UNUSED: Self = Self { until: None, meter: None };

    /// Returns the throttle for this connection's next request.
    pub(super) fn for_request(&mut self, meter: Option<Meter>) -> Self {
        if meter.is_some() {
            self.until.get_or_insert_default();
        }
        self.with_meter(meter)
    }

    /// Returns a throttle that shares this connection's delay but uses the quotas in `meter`.
    pub(crate) fn with_meter(&self, meter: Option<Meter>) -> Self {
        debug_assert!(
            self.until.is_some() || meter.is_none(),
            "a quota needs its connection's throttle state"
        );
        Self { until: self.until.clone(), meter }
    }

    /// Delays the connection's next request for at least `time`.
    pub(crate) fn extend(&self, time: Duration) {
        if !time.is_zero()
            && let Some(until) = &self.until
        {
            let mut until = until.lock();
            *until = (*until).max(Some(Instant::now() + time));
        }
    }

    fn remaining(&self) -> Duration {
        let until = self.until.as_ref().and_then(|until| *until.lock());
        until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }

    /// The remaining throttle time, for a response's `throttle_time_ms`.
    pub(crate) fn time_ms(&self) -> i32 {
        i32::try_from(self.remaining().as_millis()).unwrap_or(i32::MAX)
    }

    pub(super) async fn wait(&self) {
        let remaining = self.remaining();
        if !remaining.is_zero() {
            lazy_sleep(remaining).await;
        }
    }
}

impl RequestContext {
    /// Returns the account that tracks this client's usage of `quota`, or `None` if no limit applies.
    pub(crate) fn account(&self, quota: Quota) -> Option<Account> {
        let client_id = self.client_id.as_deref().unwrap_or_default();
        self.throttle.meter.as_ref()?.account(quota, &self.principal.name, client_id)
    }

    /// Counts bytes against a quota, and throttles the connection if they exceed it.
    pub(crate) fn charge(&self, quota: Quota, bytes: usize) {
        if let Some(account) = self.account(quota) {
            self.throttle.extend(account.charge(bytes as f64));
        }
    }

    /// Throttles the connection if the client is over its request time quota. Returns the account for that quota.
    pub(crate) fn request_time(&self) -> Option<Account> {
        self.charge(Quota::RequestTime, 0);
        self.account(Quota::RequestTime)
    }

    /// Charges a Produce request's size to the produce quota, and throttles a client that is over its request time
    /// quota. Returns the account to charge the processing time to, or `None` if no such quota applies.
    pub(super) fn admit(&self, request_bytes: usize) -> Option<Account> {
        use ApiKey::*;
        self.throttle.meter.as_ref()?;
        match ApiKey::try_from(self.api_key) {
            // Exempt ApiVersions and the APIs that brokers send to each other. Consumers send Fetch too, so the Fetch
            // handler applies their quotas itself.
            Ok(ApiVersions | Fetch | WriteTxnMarkers) => return None,
            Ok(InitializeShareGroupState | ReadShareGroupState | WriteShareGroupState) => return None,
            Ok(DeleteShareGroupState | ReadShareGroupStateSummary) => return None,
            Ok(AddPartitionsToTxn) if self.api_version >= 4 => return None,
            Ok(Produce) => self.charge(Quota::Produce, request_bytes),
            _ => {}
        }
        self.request_time()
    }
}

/// Runs `work`, and charges the time spent polling it to the request quota `account`.
pub(crate) async fn timed<T>(account: Option<Account>, work: impl Future<Output = T>) -> T {
    let Some(account) = account else { return work.await };
    let mut work = pin!(work);
    let measured = std::future::poll_fn(|task| {
        let began = Instant::now();
        let polled = work.as_mut().poll(task);
        account.charge(began.elapsed().as_secs_f64());
        polled
    });
    measured.await
}
