//! The memory of one connection's unanswered requests and unsent responses.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep};

use super::admission::{Admission, subtract, wait_until};

/// A connection's next request is handled only while fewer response bytes than this are unsent.
const UNSENT_BYTES_MAX: usize = 64 << 10;
/// A connection's next request is read only while its in-flight requests are smaller than this in total.
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
/// The grace period for a client to read its responses while the node's response memory is short. The client gets
/// this long plus the transfer time at `PACE_BYTES_PER_S` before it is disconnected.
const GRACE: Duration = Duration::from_secs(5);
const PACE_BYTES_PER_S: usize = 4 << 20;

/// The requests of a connection that are not yet answered, and the responses that are encoded and not yet sent.
#[derive(Debug)]
pub(super) struct Backlog<'a> {
    admission: &'a Admission,
    in_flight_bytes: AtomicUsize,
    unsent_bytes: AtomicUsize,
    has_room: Notify,
}

/// Counts one request as in flight until it is dropped.
#[derive(Debug)]
pub(super) struct InFlightPermit<'a> {
    backlog: &'a Backlog<'a>,
    bytes: usize,
}

/// The memory of one response; released on drop.
#[derive(Debug)]
pub(super) struct ResponseMemory<'a> {
    backlog: &'a Backlog<'a>,
    bytes: usize,
}

impl<'a> Backlog<'a> {
    pub(super) fn new(admission: &'a Admission) -> Self {
        Self {
            admission,
            in_flight_bytes: AtomicUsize::new(0),
            unsent_bytes: AtomicUsize::new(0),
            has_room: Notify::new(),
        }
    }

    /// Waits until the next request may be read, and counts it.
    pub(super) async fn admit(&'a self, bytes: usize) -> InFlightPermit<'a> {
        let has_room = || self.in_flight_bytes.load(Ordering::Acquire) < IN_FLIGHT_BYTES_MAX;
        wait_until(&self.has_room, has_room).await;
        self.in_flight_bytes.fetch_add(bytes, Ordering::AcqRel);
        InFlightPermit { backlog: self, bytes }
    }

    pub(super) fn hold(&'a self, bytes: usize) -> ResponseMemory<'a> {
        self.unsent_bytes.fetch_add(bytes, Ordering::AcqRel);
        self.admission.hold_response(bytes);
        ResponseMemory { backlog: self, bytes }
    }

    /// Waits until there is memory for a response of this API.
    pub(super) async fn wait_for_capacity(&self, api_key: i16) {
        wait_until(&self.has_room, || self.unsent_bytes() < UNSENT_BYTES_MAX).await;
        if self.admission.is_full_of_responses() && !is_urgent(api_key) {
            self.admission.wait_for_response_capacity().await;
        }
    }

    /// Completes once this connection's client has left its responses unread for too long while the node's response
    /// memory is short. The caller keeps `timer` between calls, because postponing a timer is cheaper than
    /// creating one. The task must poll this after the futures that call [`hold`](Self::hold), which does not wake it.
    pub(super) async fn overdue(&self, mut timer: Pin<&mut Sleep>) {
        loop {
            let unsent_bytes = poll_fn(|_| match self.unsent_bytes() {
                0 => Poll::Pending,
                bytes => Poll::Ready(bytes),
            })
            .await;
            let allowed = GRACE + Duration::from_secs((unsent_bytes / PACE_BYTES_PER_S) as u64);
            timer.as_mut().reset(Instant::now() + allowed);
            timer.as_mut().await;
            if self.admission.is_short_of_response_memory() {
                return;
            }
        }
    }

    fn unsent_bytes(&self) -> usize {
        self.unsent_bytes.load(Ordering::Acquire)
    }
}

impl Drop for InFlightPermit<'_> {
    fn drop(&mut self) {
        subtract(&self.backlog.in_flight_bytes, self.bytes, IN_FLIGHT_BYTES_MAX, &self.backlog.has_room);
    }
}

impl Drop for ResponseMemory<'_> {
    fn drop(&mut self) {
        subtract(&self.backlog.unsent_bytes, self.bytes, UNSENT_BYTES_MAX, &self.backlog.has_room);
        self.backlog.admission.release_response(self.bytes);
    }
}

/// Whether an API is exempt from the node's limit on response memory. These APIs have small responses, and writes,
/// group membership, broker liveness or the quorum depend on them.
fn is_urgent(api_key: i16) -> bool {
    use ApiKey::*;
    /// The API keys that kafka-protocol does not define: StreamsGroupHeartbeat, and Plimsoll's private API for Raft
    /// RPCs.
    const OTHERS: [i16; 2] = [88, 10_000];
    let known = [
        Produce,
        ApiVersions,
        Heartbeat,
        ConsumerGroupHeartbeat,
        ShareGroupHeartbeat,
        BrokerHeartbeat,
        AlterPartition,
    ];
    known.map(|key| key as i16).contains(&api_key) || OTHERS.contains(&api_key)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt as _;

    use super::*;
    use crate::network::Limits;

    #[test]
    fn a_request_of_any_size_is_read_once_earlier_ones_leave_room() {
        let admission = Admission::new(Limits::default());
        let backlog = Backlog::new(&admission);
        let small = backlog.admit(IN_FLIGHT_BYTES_MAX - 1).now_or_never().unwrap();
        let large = backlog.admit(10 * IN_FLIGHT_BYTES_MAX).now_or_never().unwrap();
        let mut next = pin!(backlog.admit(1));
        drop(small);
        assert!(next.as_mut().now_or_never().is_none());
        drop(large);
        assert!(next.now_or_never().is_some());
    }
}
