//! `system-tests example-application`: writes an invoice for each order, optionally with a planted bug.
//!
//! The scenarios in `examples/applications/` use this as their application under test. It is built into the test
//! runner so that they work without installing a separate Kafka client.

mod transactional;

use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};
use rdkafka::message::BorrowedMessage;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Message as _, Offset, TopicPartitionList};
use serde_json::{Value, json};

use crate::wait::{self, Probe, TIMEOUT, WaitError};

const INPUT: &str = "orders";
const OUTPUT: &str = "invoices";
/// The group id and the client id.
const NAME: &str = "billing";
const BATCH_RECORDS: usize = 50;
const POLL_TIMEOUT: Duration = Duration::from_millis(50);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The bootstrap addresses.
    bootstrap: String,
    /// The bug to plant.
    #[arg(long, value_enum)]
    bug: Option<Bug>,
    /// Join the consumer group, and write and commit in transactions with this id.
    #[arg(long)]
    transactional_id: Option<String>,
    /// A librdkafka property of the producer.
    #[arg(short = 'X', value_name = "KEY=VALUE")]
    properties: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Bug {
    CommitBeforeProcessing,
    RetryWithoutIdempotence,
    IgnoreDeliveryErrors,
    /// With transactions: commits without its membership in the group, even after its session has expired.
    NotFenced,
}

impl Arguments {
    /// Runs until SIGTERM.
    pub(super) fn run(&self) -> anyhow::Result<bool> {
        let result = match &self.transactional_id {
            Some(id) => self.process_in_transactions(id),
            None => self.process(),
        };
        match result {
            Err(error) if !matches!(error.downcast_ref(), Some(WaitError::Interrupted)) => Err(error),
            _ => Ok(true),
        }
    }

    fn process(&self) -> anyhow::Result<()> {
        let producer = self.producer()?;
        let consumer = self.consumer()?;
        println!("reading {INPUT}");

        while !wait::is_interrupted() {
            let polled = std::iter::from_fn(|| consumer.poll(POLL_TIMEOUT)).take(BATCH_RECORDS);
            // Skip poll errors: librdkafka recovers from fetch errors by itself.
            let invoices =
                polled.flatten().map(|order| Invoice::new(&order)).collect::<Result<Vec<_>, _>>()?;
            if invoices.is_empty() {
                continue;
            }

            if self.bug == Some(Bug::CommitBeforeProcessing) {
                commit(&consumer)?;
            }
            let mut failed = send(&producer, &invoices)?;
            while !failed.is_empty() && self.bug != Some(Bug::IgnoreDeliveryErrors) {
                failed = send(&producer, &failed)?;
            }
            commit(&consumer)?;
        }
        Ok(())
    }

    fn client(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &self.bootstrap)
            .set("client.id", NAME)
            .set("reconnect.backoff.max.ms", "500")
            .set("topic.metadata.refresh.interval.ms", "2000");
        config
    }

    fn producer(&self) -> anyhow::Result<BaseProducer<Failures>> {
        let mut config = self.client();
        config.set("enable.idempotence", (self.bug != Some(Bug::RetryWithoutIdempotence)).to_string());
        // Allow only one request in flight. A broker accepts any sequence number from a new producer, so the
        // second batch could otherwise overtake a rejected first batch.
        config.set("max.in.flight", "1");
        for property in &self.properties {
            let (key, value) =
                property.split_once('=').with_context(|| format!("-X {property} has no `=`"))?;
            config.set(key, value);
        }
        Ok(config.create_with_context(Failures::default())?)
    }

    /// Creates a consumer with all partitions assigned manually, so that a restart need not wait for the old group
    /// session to expire.
    fn consumer(&self) -> anyhow::Result<BaseConsumer> {
        let consumer: BaseConsumer =
            self.client().set("group.id", NAME).set("enable.auto.commit", "false").create()?;
        let starts = wait::until(TIMEOUT, || start_offsets(&consumer).map(Probe::Ready))?;
        consumer.assign(&starts)?;
        Ok(consumer)
    }
}

fn start_offsets(consumer: &BaseConsumer) -> anyhow::Result<TopicPartitionList> {
    let metadata = consumer.fetch_metadata(Some(INPUT), REQUEST_TIMEOUT)?;
    let mut partitions = TopicPartitionList::new();
    for partition in metadata.topics().iter().flat_map(|topic| topic.partitions()) {
        partitions.add_partition(INPUT, partition.id());
    }
    ensure!(partitions.count() > 0, "there is no topic {INPUT}");

    let starts = consumer.committed_offsets(partitions, REQUEST_TIMEOUT)?;
    for mut start in starts.elements() {
        start.error()?;
        if start.offset() == Offset::Invalid {
            start.set_offset(Offset::Beginning)?;
        }
    }
    Ok(starts)
}

/// The key and the value of an output record.
struct Invoice {
    key: Vec<u8>,
    value: String,
}

impl Invoice {
    fn new(order: &BorrowedMessage<'_>) -> anyhow::Result<Self> {
        let fields: Value =
            serde_json::from_slice(order.payload().unwrap_or_default()).context("an order is not JSON")?;
        Ok(Self {
            key: order.key().unwrap_or_default().into(),
            value: json!({ "order": fields }).to_string(),
        })
    }
}

/// Collects the invoices whose delivery has failed.
#[derive(Default)]
struct Failures(Mutex<Vec<Invoice>>);

impl ClientContext for Failures {}

impl ProducerContext for Failures {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let Err((error, message)) = result else { return };
        let value = String::from_utf8_lossy(message.payload().unwrap_or_default()).into_owned();
        println!("{value} was not delivered: {error}");
        self.0.lock().push(Invoice { key: message.key().unwrap_or_default().into(), value });
    }
}

/// Produces the invoices, waits for their delivery reports, and returns those that failed.
fn send(producer: &BaseProducer<Failures>, invoices: &[Invoice]) -> anyhow::Result<Vec<Invoice>> {
    for Invoice { key, value } in invoices {
        producer.send(BaseRecord::to(OUTPUT).key(key).payload(value)).map_err(|(error, _)| error)?;
    }
    while producer.in_flight_count() > 0 {
        ensure!(!wait::is_interrupted(), WaitError::Interrupted);
        producer.poll(POLL_TIMEOUT);
    }

    let failed = std::mem::take(&mut *producer.context().0.lock());
    println!("wrote {} of {} invoices", invoices.len() - failed.len(), invoices.len());
    Ok(failed)
}

fn commit(consumer: &BaseConsumer) -> anyhow::Result<()> {
    let positions = consumer.position()?;
    Ok(wait::until(TIMEOUT, || Ok(consumer.commit(&positions, CommitMode::Sync).map(Probe::Ready)?))?)
}
