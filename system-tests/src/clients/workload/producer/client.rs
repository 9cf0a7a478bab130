//! Configures a librdkafka producer, and records its delivery reports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::message::Message as _;
use rdkafka::producer::{BaseProducer, DeliveryResult, ProducerContext};

use super::{Load, Shared};
use crate::clients::workload::history::{Outcome, Sent};
use crate::clients::workload::record::Stamp;

/// The delivery timeout, longer than any scenario keeps a disk full.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(600);
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The size of a producer's buffer of unacknowledged records.
const QUEUE_KIB: &str = "16384";

impl Load {
    pub(super) fn transaction_timeout(&self) -> Duration {
        let own = self.client.iter().rfind(|(key, _)| key == "transaction.timeout.ms");
        own.and_then(|(_, ms)| ms.parse().ok()).map_or(TRANSACTION_TIMEOUT, Duration::from_millis)
    }

    pub(super) fn connect(
        &self,
        number: u32,
        bootstrap: &str,
        shared: &Arc<Shared>,
    ) -> anyhow::Result<BaseProducer<Deliveries>> {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", bootstrap)
            .set("client.id", format!("producer-{number}"))
            .set("enable.idempotence", "true")
            .set("message.timeout.ms", DELIVERY_TIMEOUT.as_millis().to_string())
            .set("queue.buffering.max.kbytes", QUEUE_KIB)
            .set("retry.backoff.ms", "50")
            .set("retry.backoff.max.ms", "500")
            .set("reconnect.backoff.ms", "50")
            .set("reconnect.backoff.max.ms", "500")
            .set("topic.metadata.refresh.interval.ms", "2000");

        if self.transaction_records.is_some() {
            // Lower `message.timeout.ms` for a transactional producer, because librdkafka requires it to be at most
            // `transaction.timeout.ms`.
            config
                .set("linger.ms", "5")
                .set("message.timeout.ms", "60000")
                .set("transactional.id", format!("{}-{number}", self.topic))
                .set("transaction.timeout.ms", TRANSACTION_TIMEOUT.as_millis().to_string());
        } else {
            // Disable pipelining to avoid duplicates. If a batch is rejected, the next gets
            // OUT_OF_ORDER_SEQUENCE_NUMBER, and librdkafka then bumps its epoch and resends the unacknowledged
            // batches of all partitions, including those already written.
            config.set("max.in.flight.requests.per.connection", "1");
            // Raise `linger.ms`, because a rate-limited producer would otherwise send one request per record.
            config.set("linger.ms", "50");
        }

        for (key, value) in &self.client {
            config.set(key, value);
        }
        let deliveries = Deliveries { shared: Arc::clone(shared), pending: Mutex::default() };
        config.create_with_context(deliveries).context("making a producer")
    }
}

/// A record that the client has taken, and has not reported on.
pub(super) struct Pending {
    pub(super) stamp: Stamp,
    pub(super) partition: i32,
    pub(super) sent_at: Duration,
}

/// Adds each record of one client to the history, at its delivery report or when the client closes.
pub(super) struct Deliveries {
    shared: Arc<Shared>,
    /// By sequence number.
    pending: Mutex<BTreeMap<u64, Pending>>,
}

impl Deliveries {
    /// Must be called before the client is next polled.
    pub(super) fn expect_report(&self, record: Pending) {
        self.pending.lock().insert(record.stamp.id.sequence, record);
    }

    fn record(&self, Pending { stamp, partition, sent_at }: Pending, outcome: Outcome) {
        if matches!(outcome, Outcome::Acknowledged { .. }) {
            self.shared.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        let sent = Sent { stamp, partition, outcome, sent_at, done_at: self.shared.clock.now() };

        let mut log = self.shared.sent.lock();
        log.push(&sent);
        if log.is_full() {
            self.shared.stop.store(true, Ordering::Relaxed);
        }
    }
}

impl Drop for Deliveries {
    /// A closing client waits only half a second for its last reports, and the broker may have those records.
    fn drop(&mut self) {
        for record in std::mem::take(self.pending.get_mut()).into_values() {
            self.record(record, Outcome::Unknown { error: "no delivery report".into() });
        }
    }
}

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    /// The record's sequence number.
    type DeliveryOpaque = Box<u64>;

    fn delivery(&self, result: &DeliveryResult<'_>, sequence: Box<u64>) {
        let outcome = match result {
            // Treat a negative offset as unknown. librdkafka reports one when a retried record is acknowledged
            // without an offset.
            Ok(message) => {
                Outcome::Acknowledged { offset: Some(message.offset()).filter(|offset| *offset >= 0) }
            }
            Err((error, _)) => {
                self.shared.record_error(error);
                Outcome::Unknown { error: error.to_string() }
            }
        };

        let Some(record) = self.pending.lock().remove(&sequence) else { return };
        self.record(record, outcome);
    }
}
