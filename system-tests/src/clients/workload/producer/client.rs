//! Configures a librdkafka producer, and records its delivery reports.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Context as _;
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
        config.create_with_context(Deliveries(Arc::clone(shared))).context("making a producer")
    }
}

/// Handles librdkafka's delivery reports. Each record's opaque (user data) value holds its send time in microseconds.
pub(super) struct Deliveries(Arc<Shared>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, sent_at_us: usize) {
        let (message, outcome) = match result {
            // Treat a negative offset as unknown. librdkafka reports one when a retried record is acknowledged
            // without an offset.
            Ok(message) => (
                message,
                Outcome::Acknowledged { offset: Some(message.offset()).filter(|offset| *offset >= 0) },
            ),
            Err((error, message)) => {
                self.0.record_error(error);
                (message, Outcome::Unknown { error: error.to_string() })
            }
        };

        let Some(stamp) = Stamp::of(message) else { return };
        if matches!(outcome, Outcome::Acknowledged { .. }) {
            self.0.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        let sent_at = Duration::from_micros(u64::try_from(sent_at_us).unwrap_or(0));
        let sent =
            Sent { stamp, partition: message.partition(), outcome, sent_at, done_at: self.0.clock.now() };

        let mut log = self.0.sent.lock();
        log.push(&sent);
        if log.is_full() {
            self.0.stop.store(true, Ordering::Relaxed);
        }
    }
}
