//! Writes an [`Input`] through an idempotent producer that retries without a time limit.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use parking_lot::Mutex;
use rdkafka::error::{KafkaResult, RDKafkaErrorCode};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseRecord, DeliveryResult, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext};

use super::{Input, Record};
use crate::clients::operator::CLIENT_ID;
use crate::wait::Probe;

const SEND_INTERVAL: Duration = Duration::from_millis(10);

/// A background producer that writes an application's input records. It stops on drop.
pub(crate) struct Feeder(Arc<Mutex<Progress>>);

#[derive(Default)]
struct Progress {
    limit: Option<u32>,
    sent: u32,
    acknowledged: u32,
    /// The first error that the client did not retry.
    error: Option<String>,
}

impl Feeder {
    pub(crate) fn start(bootstrap: &str, input: Input) -> anyhow::Result<Self> {
        let progress = Arc::new(Mutex::new(Progress { limit: input.records, ..Progress::default() }));
        let shared = Arc::downgrade(&progress);
        let producer = ClientConfig::new()
            .set("bootstrap.servers", bootstrap)
            .set("client.id", format!("{CLIENT_ID}-input"))
            .set("enable.idempotence", "true")
            .set("max.in.flight", "1")
            .set("message.timeout.ms", "0")
            .set("queue.buffering.max.kbytes", "65536")
            .set("reconnect.backoff.max.ms", "500")
            .set("topic.metadata.refresh.interval.ms", "2000")
            // Use the Java client's partitioning, because Kafka Streams relies on it to locate keys.
            .set("partitioner", "murmur2_random")
            .create_with_context(Deliveries(shared.clone()))
            .context("creating a producer")?;

        std::thread::spawn(move || {
            let started = Instant::now();
            while let Some(progress) = shared.upgrade() {
                let due = started.elapsed().as_secs_f64() * f64::from(input.records_per_second);
                send_until(&producer, &input, &mut progress.lock(), due.ceil() as u32);
                drop(progress);
                std::thread::sleep(SEND_INTERVAL);
            }
        });
        Ok(Self(progress))
    }

    /// If no record limit was set, stops producing now. Returns the total number of input records.
    pub(crate) fn close(&self) -> u32 {
        let mut progress = self.0.lock();
        let sent = progress.sent;
        *progress.limit.get_or_insert(sent)
    }

    pub(crate) fn has_written(&self, records: u32) -> Probe<()> {
        let Progress { acknowledged, error, .. } = &*self.0.lock();
        match error {
            Some(error) => Probe::Hopeless(format!("a record was refused: {error}")),
            None => Probe::holds(*acknowledged >= records, || format!("{acknowledged} are acknowledged")),
        }
    }
}

fn send_until(producer: &ThreadedProducer<Deliveries>, input: &Input, progress: &mut Progress, due: u32) {
    while progress.error.is_none() && progress.sent < due.min(progress.limit.unwrap_or(u32::MAX)) {
        match send(producer, &input.topic, &input.record(progress.sent)) {
            Ok(()) => progress.sent += 1,
            Err(error) if error.rdkafka_error_code() == Some(RDKafkaErrorCode::QueueFull) => return,
            Err(error) => progress.error = Some(error.to_string()),
        }
    }
}

fn send(producer: &ThreadedProducer<Deliveries>, topic: &str, record: &Record) -> KafkaResult<()> {
    let mut headers = OwnedHeaders::new();
    for (key, value) in &record.headers {
        headers = headers.insert(Header { key, value: value.as_ref() });
    }
    let message = BaseRecord {
        key: record.key.as_ref(),
        payload: record.value.as_ref(),
        ..BaseRecord::to(topic).headers(headers)
    };
    producer.send(message).map_err(|(error, _)| error)
}

struct Deliveries(Weak<Mutex<Progress>>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let Some(progress) = self.0.upgrade() else { return };
        match result {
            Ok(_) => progress.lock().acknowledged += 1,
            Err((error, _)) => _ = progress.lock().error.get_or_insert_with(|| error.to_string()),
        }
    }
}
