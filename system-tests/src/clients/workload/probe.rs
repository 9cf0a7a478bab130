//! Checks that each partition accepts a write.

use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use rdkafka::message::Message as _;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};

use super::transaction::flush;
use crate::wait::{self, WaitError};

/// The key of the probe record. It needs one because compacted topics reject records without a key.
const KEY: &str = "probe";

/// Writes a record with `acks=all` to each partition. Returns a message for each write that is not
/// acknowledged within `timeout`.
pub(crate) fn write_to_each<'a>(
    bootstrap: &str,
    partitions: impl Iterator<Item = (&'a str, i32)>,
    timeout: Duration,
) -> anyhow::Result<Vec<String>> {
    // Use at least 1 ms, because librdkafka treats 0 as no timeout.
    let timeout_ms = timeout.as_millis().clamp(1, i32::MAX as u128);
    let producer: BaseProducer<Failures> = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("client.id", "probe")
        .set("message.timeout.ms", timeout_ms.to_string())
        .set("queue.buffering.max.messages", "0")
        .set("linger.ms", "0")
        .set("retry.backoff.ms", "50")
        .set("retry.backoff.max.ms", "500")
        .create_with_context(Failures::default())
        .context("making a producer")?;
    for (topic, partition) in partitions {
        let record = BaseRecord::to(topic).partition(partition).key(KEY).payload("");
        producer.send(record).map_err(|(error, _)| error).with_context(|| format!("{topic}-{partition}"))?;
    }

    while flush(&producer).is_err() {
        if wait::is_interrupted() {
            return Err(WaitError::Interrupted.into());
        }
    }
    let mut failures = std::mem::take(&mut *producer.context().0.lock());
    failures.sort();
    Ok(failures)
}

#[derive(Default)]
struct Failures(Mutex<Vec<String>>);

impl ClientContext for Failures {}

impl ProducerContext for Failures {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Err((error, message)) = result {
            self.0.lock().push(format!(
                "{}-{} takes no writes: {error}",
                message.topic(),
                message.partition()
            ));
        }
    }
}
