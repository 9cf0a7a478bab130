//! Limits on connections and on the memory of in-flight requests and responses.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::protocol::Request as _;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::connection_limits::ConnectionLimits;
use super::descriptors::Priority;
use super::refusals::Refusals;
use crate::memory::BUDGET;

/// The minimum memory limit for unsent responses. The limit is normally half of `queued.max.request.bytes`, and this
/// floor keeps a small setting from disconnecting slow consumers.
const RESPONSE_BYTES_MIN: usize = 16 << 20;

/// The elements of a request may be charged this much without waiting for memory.
const SMALL_CHARGE_BYTES: usize = 256 << 10;
/// The lowest charge that makes a request wait for all others of such a size.
const LARGE_CHARGE_BYTES_MIN: usize = 16 << 20;

/// The limits of a broker or of a controller, over all its listeners.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// `socket.request.max.bytes`: a longer frame closes the connection.
    pub request_bytes_max: usize,
    /// `queued.max.request.bytes`: the memory of unanswered requests and unsent responses, of all
    /// connections together.
    pub queued_bytes_max: usize,
    /// `max.connections`.
    pub connections_max: usize,
    /// `max.connections.per.ip`.
    pub connections_per_ip_max: usize,
    /// `connections.max.idle.ms`.
    pub idle_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            request_bytes_max: 100 << 20,
            queued_bytes_max: 512 << 20,
            connections_max: usize::MAX,
            connections_per_ip_max: usize::MAX,
            idle_max: Duration::from_secs(600),
        }
    }
}

/// Enforces the limits on the number of connections and on request and response memory.
#[derive(Debug)]
pub struct Admission {
    limits: Limits,
    /// The static `max.connections.per.ip.overrides`.
    overrides: HashMap<IpAddr, usize>,
    /// Whether this is for controller listeners, whose connections may use the reserved file descriptors.
    is_controller: bool,
    /// The dynamically configured connection limits, and the time slot that the rate limiter gave the last
    /// connection.
    dynamic: Mutex<Option<(ConnectionLimits, Instant)>>,
    connections: Mutex<Connections>,
    pub(crate) refusals: Refusals,
    queued_bytes: AtomicUsize,
    /// Notified when the queued bytes fall below their limit.
    has_room: Notify,
    /// The part of `queued_bytes` that is responses.
    response_bytes: AtomicUsize,
    has_response_room: Notify,
    /// The part of `queued_bytes` that is requests of each [`Class`].
    class_bytes: [AtomicUsize; 3],
    /// A single permit that lets one request be read beyond the memory limit. Without it, partly read requests could
    /// hold all the memory, and none could complete and release any.
    exception: Arc<Semaphore>,
    /// For each [`Class`], a single permit for requests whose elements take a large part of the memory.
    large: [Arc<Semaphore>; 3],
}

/// Each class has a share of the memory for which it never waits. Producers wait for followers, and an idle
/// consumer's fetch keeps its memory for long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Produce,
    Replication,
    Other,
}

impl Class {
    /// A follower is known by its client id, because its request has not been read yet. A client that uses such an id
    /// gains no more than that class's memory.
    pub(super) fn of(api_key: Option<i16>, client_id: Option<&str>) -> Self {
        match api_key {
            Some(ProduceRequest::KEY) | None => Self::Produce,
            _ if client_id.is_some_and(is_of_follower) => Self::Replication,
            _ => Self::Other,
        }
    }

    const fn pick<T>(self, [produce, replication, other]: &[T; 3]) -> &T {
        match self {
            Self::Produce => produce,
            Self::Replication => replication,
            Self::Other => other,
        }
    }
}

/// Plimsoll's fetchers are named `replica-fetcher-N`, and Kafka's `broker-N-fetcher-M`.
fn is_of_follower(client_id: &str) -> bool {
    client_id.starts_with("replica-fetcher-")
        || client_id.starts_with("broker-") && client_id.contains("-fetcher-")
}

#[derive(Debug, Default)]
struct Connections {
    total: usize,
    by_ip: HashMap<IpAddr, usize>,
}

/// Counts a connection against the limits until it is dropped.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    admission: Arc<Admission>,
    ip: IpAddr,
}

/// Counts a request's received bytes against the memory limit until it is dropped.
#[derive(Debug)]
pub(super) struct RequestMemory {
    admission: Arc<Admission>,
    bytes: usize,
    exception: Option<OwnedSemaphorePermit>,
    _large: Option<OwnedSemaphorePermit>,
    class: Class,
}

impl Admission {
    /// Creates an instance without connections.
    #[must_use]
    pub fn new(limits: Limits) -> Arc<Self> {
        Self::with_overrides(limits, HashMap::new())
    }

    /// Like [`new`](Self::new), but `overrides` replaces the per-IP connection limit for the given addresses.
    pub(crate) fn with_overrides(limits: Limits, overrides: HashMap<IpAddr, usize>) -> Arc<Self> {
        Self::build(limits, overrides, false)
    }

    /// Creates a controller's instance, with the same limits but separate counters, so that a broker's clients
    /// cannot starve the quorum.
    pub(crate) fn for_controller(&self) -> Arc<Self> {
        Self::build(self.limits, self.overrides.clone(), true)
    }

    fn build(mut limits: Limits, overrides: HashMap<IpAddr, usize>, is_controller: bool) -> Arc<Self> {
        limits.queued_bytes_max = BUDGET.limit(limits.queued_bytes_max);
        Arc::new(Self {
            limits,
            overrides,
            is_controller,
            dynamic: Mutex::default(),
            connections: Mutex::default(),
            refusals: Refusals::default(),
            queued_bytes: AtomicUsize::new(0),
            has_room: Notify::new(),
            response_bytes: AtomicUsize::new(0),
            has_response_room: Notify::new(),
            class_bytes: Default::default(),
            exception: Arc::new(Semaphore::new(1)),
            large: std::array::from_fn(|_| Arc::new(Semaphore::new(1))),
        })
    }

    pub(super) fn limits(&self) -> &Limits {
        &self.limits
    }

    /// The most that one request may be charged, for its size and its elements.
    pub(super) fn charge_bytes_max(&self) -> usize {
        let configured = self.limits.queued_bytes_max.saturating_mul(16).max(self.limits.request_bytes_max);
        configured.min(BUDGET.request_bytes_max())
    }

    /// Applies dynamic connection limits in place of the static ones. Existing connections are not closed.
    pub(crate) fn limit_connections(&self, limits: ConnectionLimits) {
        *self.dynamic.lock() = Some((limits, Instant::now()));
    }

    /// Returns how long a new connection must wait to respect `max.connection.creation.rate`.
    pub(super) fn delay(&self, listener: &str) -> Duration {
        let mut dynamic = self.dynamic.lock();
        dynamic.as_mut().map_or(Duration::ZERO, |(limits, turn)| limits.delay(listener, turn, Instant::now()))
    }

    /// The priority of a listener's connections when file descriptors run low.
    pub(super) fn priority(&self, listener: &str) -> Priority {
        if self.is_controller {
            return Priority::Quorum;
        }
        let is_inter_broker =
            self.dynamic.lock().as_ref().is_some_and(|(limits, _)| limits.is_inter_broker(listener));
        if is_inter_broker { Priority::Cluster } else { Priority::Client }
    }

    /// Admits a connection from `ip`, unless a limit is reached.
    pub(super) fn admit(self: &Arc<Self>, listener: &str, ip: IpAddr) -> Option<ConnectionPermit> {
        let dynamic = self.dynamic.lock().as_ref().map(|(limits, _)| limits.counts(listener, ip));
        let per_ip = self.overrides.get(&ip.to_canonical()).unwrap_or(&self.limits.connections_per_ip_max);
        let (total_max, per_ip_max) = dynamic.unwrap_or((self.limits.connections_max, *per_ip));
        let mut connections = self.connections.lock();
        let from_ip = connections.by_ip.get(&ip).copied().unwrap_or_default();
        // A client that exceeds its own limit is no problem of the node.
        if from_ip >= per_ip_max {
            return None;
        }
        if connections.total >= total_max {
            self.refusals.refused(listener, "max.connections is reached");
            return None;
        }
        self.refusals.accepted(listener);
        connections.total += 1;
        connections.by_ip.insert(ip, from_ip + 1);
        Some(ConnectionPermit { admission: Arc::clone(self), ip })
    }

    /// Starts to count the memory of a new request.
    pub(super) fn request(self: &Arc<Self>, class: Class) -> RequestMemory {
        RequestMemory { admission: Arc::clone(self), bytes: 0, exception: None, _large: None, class }
    }

    /// The memory that is always available to each [`Class`].
    fn allowance_bytes(&self) -> usize {
        self.limits.queued_bytes_max.div_ceil(4)
    }

    pub(super) fn hold_response(&self, bytes: usize) {
        self.queued_bytes.fetch_add(bytes, Ordering::AcqRel);
        self.response_bytes.fetch_add(bytes, Ordering::AcqRel);
    }

    pub(super) fn release_response(&self, bytes: usize) {
        self.release(bytes);
        subtract(&self.response_bytes, bytes, self.response_bytes_max(), &self.has_response_room);
    }

    fn release(&self, bytes: usize) {
        subtract(&self.queued_bytes, bytes, self.limits.queued_bytes_max, &self.has_room);
    }

    pub(super) fn response_bytes_max(&self) -> usize {
        (self.limits.queued_bytes_max / 2).max(RESPONSE_BYTES_MIN)
    }

    pub(super) fn response_bytes(&self) -> usize {
        self.response_bytes.load(Ordering::Acquire)
    }

    /// Whether unsent responses take so much memory that fetches get fewer records.
    pub(super) fn is_short_of_response_memory(&self) -> bool {
        self.response_bytes() >= self.response_bytes_max() / 8 * 5
    }

    /// Whether unsent responses have reached their memory limit.
    pub(super) fn is_full_of_responses(&self) -> bool {
        self.response_bytes() >= self.response_bytes_max()
    }

    /// Waits until unsent responses are below their memory limit.
    pub(super) async fn wait_for_response_capacity(&self) {
        wait_until(&self.has_response_room, || !self.is_full_of_responses()).await;
    }

    /// The memory of unanswered requests and unsent responses.
    #[must_use]
    pub fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Acquire)
    }

    /// The number of open connections.
    #[must_use]
    pub fn connections(&self) -> usize {
        self.connections.lock().total
    }
}

impl RequestMemory {
    /// Waits until there is memory to read more of the request. One request at a time may exceed the limit, because
    /// partly read requests could otherwise hold all the memory and wait for each other forever.
    pub(super) async fn wait_for_capacity(&mut self) {
        let admission = &self.admission;
        while self.exception.is_none() {
            // Register for notification before checking the limit, so that memory released in between is not missed.
            let has_room = admission.has_room.notified();
            if admission.queued_bytes() < admission.limits.queued_bytes_max {
                return;
            }
            if self.class.pick(&admission.class_bytes).load(Ordering::Acquire) < admission.allowance_bytes() {
                return;
            }
            tokio::select! {
                () = has_room => {}
                exception = Arc::clone(&admission.exception).acquire_owned() => self.exception = exception.ok(),
            }
        }
    }

    /// Waits until there is memory to decode and handle a request that has arrived whole, and charges `bytes` more.
    pub(super) async fn charge(&mut self, bytes: usize) {
        if bytes > self.bytes.max(SMALL_CHARGE_BYTES) {
            Box::pin(self.wait_for_capacity()).await;
        }
        if bytes > self.admission.allowance_bytes().max(LARGE_CHARGE_BYTES_MIN) {
            self._large =
                Box::pin(Arc::clone(self.class.pick(&self.admission.large)).acquire_owned()).await.ok();
        }
        self.holds(self.bytes + bytes);
    }

    /// Records that the request now occupies `bytes`.
    pub(super) fn holds(&mut self, bytes: usize) {
        let added_bytes = bytes.saturating_sub(self.bytes);
        self.admission.queued_bytes.fetch_add(added_bytes, Ordering::AcqRel);
        self.class.pick(&self.admission.class_bytes).fetch_add(added_bytes, Ordering::AcqRel);
        self.bytes += added_bytes;
    }
}

impl Drop for RequestMemory {
    fn drop(&mut self) {
        let admission = &self.admission;
        admission.release(self.bytes);
        let class_bytes = self.class.pick(&admission.class_bytes);
        subtract(class_bytes, self.bytes, admission.allowance_bytes(), &admission.has_room);
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut connections = self.admission.connections.lock();
        debug_assert!(connections.by_ip.contains_key(&self.ip), "every open connection is counted");
        connections.total -= 1;
        if let Some(count) = connections.by_ip.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                connections.by_ip.remove(&self.ip);
            }
        }
    }
}

/// Lowers a count of bytes, and wakes the waiters if that takes it below `max`.
pub(super) fn subtract(count: &AtomicUsize, bytes: usize, max: usize, has_room: &Notify) {
    let before = count.fetch_sub(bytes, Ordering::AcqRel);
    debug_assert!(before >= bytes, "{bytes} bytes are released, and only {before} are held");
    if before >= max && before - bytes < max {
        has_room.notify_waiters();
    }
}

pub(super) async fn wait_until(changed: &Notify, condition: impl Fn() -> bool) {
    while !condition() {
        // Register for notification before checking the condition again, so that a change in between is not missed.
        let changed = changed.notified();
        if condition() {
            return;
        }
        changed.await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn no_class_waits_for_another() {
        let admission = Admission::new(Limits { queued_bytes_max: 32 << 20, ..Limits::default() });
        let classes = [(0, "producer"), (1, "consumer"), (1, "replica-fetcher-2")];
        let classes = classes.map(|(api_key, client_id)| Class::of(Some(api_key), Some(client_id)));
        let mut requests = classes.map(|class| admission.request(class));
        for request in &mut requests {
            assert_eq!(request.charge(40 << 20).now_or_never(), Some(()));
        }
        for class in classes {
            assert_eq!(admission.request(class).charge(40 << 20).now_or_never(), None);
        }
    }
}
