//! Producers, and the model of the records that consumers must see.

use std::collections::BTreeMap;
use std::sync::Mutex;

use anyhow::anyhow;
use rdkafka::message::Message as _;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};
use system_tests::wait::TIMEOUT;

const RECORDS_PER_BATCH: i64 = 4;

/// A topic and a partition index.
pub(crate) type Partition = (String, i32);
pub(crate) type Records = BTreeMap<Partition, Vec<Record>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

impl Record {
    pub(crate) fn of(message: &impl rdkafka::Message) -> Self {
        Self {
            offset: message.offset(),
            timestamp: message.timestamp().to_millis().unwrap_or(-1),
            key: message.key().unwrap_or_default().to_vec(),
            value: message.payload().unwrap_or_default().to_vec(),
        }
    }
}

#[derive(Default)]
pub(crate) struct Deliveries(Mutex<Vec<anyhow::Result<(Partition, Record)>>>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        self.0.lock().unwrap().push(match result {
            Ok(message) => Ok(((message.topic().to_owned(), message.partition()), Record::of(message))),
            Err((error, message)) => {
                Err(anyhow!("writing to {}-{}: {error}", message.topic(), message.partition()))
            }
        });
    }
}

pub(crate) fn producer(bootstrap: &str, transactional: bool) -> anyhow::Result<BaseProducer<Deliveries>> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap).set("message.timeout.ms", "60000");
    if transactional {
        config.set("transactional.id", "matrix").set("transaction.timeout.ms", "900000");
    }
    Ok(config.create_with_context(Deliveries::default())?)
}

/// Writes a batch to each partition, with timestamps from `from_ms`, and returns the acknowledged records.
pub(crate) fn write<'a>(
    producer: &BaseProducer<Deliveries>,
    partitions: impl Iterator<Item = &'a Partition>,
    from_ms: i64,
) -> anyhow::Result<Vec<(Partition, Record)>> {
    for (topic, index) in partitions {
        for timestamp in from_ms..from_ms + RECORDS_PER_BATCH {
            let key = format!("{topic}-{index}@{timestamp};");
            let value = key.repeat(30);
            let record =
                BaseRecord::to(topic).partition(*index).timestamp(timestamp).key(&key).payload(&value);
            producer.send(record).map_err(|(error, _)| error)?;
        }
    }
    producer.flush(TIMEOUT)?;
    producer.context().0.lock().unwrap().drain(..).collect()
}
