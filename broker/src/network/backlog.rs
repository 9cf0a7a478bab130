//! The memory of one connection's unsent responses.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use tokio::sync::Notify;

use super::admission::{Admission, subtract, wait_until};

/// A connection's next request begins only while less than this is unsent.
const UNSENT_BYTES_MAX: usize = 64 << 10;
/// While responses exhaust their budget, each must be sent within this time plus its size at the pace below.
const GRACE: Duration = Duration::from_secs(5);
const PACE_BYTES_PER_S: usize = 4 << 20;

/// The responses of a connection that are encoded and not yet sent.
#[derive(Debug)]
pub(super) struct Backlog<'a> {
    admission: &'a Admission,
    unsent_bytes: AtomicUsize,
    has_room: Notify,
}

/// The memory of one response; released on drop.
#[derive(Debug)]
pub(super) struct ResponseMemory<'a> {
    backlog: &'a Backlog<'a>,
    bytes: usize,
}

impl<'a> Backlog<'a> {
    pub(super) fn new(admission: &'a Admission) -> Self {
        Self { admission, unsent_bytes: AtomicUsize::new(0), has_room: Notify::new() }
    }

    pub(super) fn hold(&'a self, bytes: usize) -> ResponseMemory<'a> {
        self.unsent_bytes.fetch_add(bytes, Ordering::AcqRel);
        self.admission.hold_response(bytes);
        ResponseMemory { backlog: self, bytes }
    }

    /// Waits until a request of this API may make its response.
    pub(super) async fn room(&self, api_key: i16) {
        wait_until(&self.has_room, || self.unsent_bytes() < UNSENT_BYTES_MAX).await;
        if self.admission.is_full_of_responses() && !is_urgent(api_key) {
            self.admission.response_room().await;
        }
    }

    /// Returns when this connection has kept memory for too long that others wait for.
    pub(super) async fn overdue(&self) {
        loop {
            let unsent_bytes = self.unsent_bytes();
            tokio::time::sleep(GRACE + Duration::from_secs((unsent_bytes / PACE_BYTES_PER_S) as u64)).await;
            if unsent_bytes > 0 && self.admission.is_full_of_responses() {
                return;
            }
        }
    }

    fn unsent_bytes(&self) -> usize {
        self.unsent_bytes.load(Ordering::Acquire)
    }
}

impl Drop for ResponseMemory<'_> {
    fn drop(&mut self) {
        subtract(&self.backlog.unsent_bytes, self.bytes, UNSENT_BYTES_MAX, &self.backlog.has_room);
        self.backlog.admission.release_response(self.bytes);
    }
}

/// The requests that keep writes, group members, brokers and the quorum going. Their responses are small.
fn is_urgent(api_key: i16) -> bool {
    use ApiKey::*;
    /// StreamsGroupHeartbeat, which kafka-protocol does not know, and the quorum's own API.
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
