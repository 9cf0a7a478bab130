//! Produces and consumes with librdkafka, so that a test sees what a real client sees.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};
use rdkafka::{ClientContext, Message as _, Offset, TopicPartitionList};

const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) timestamp: i64,
    pub(crate) key: String,
    pub(crate) value: Vec<u8>,
}

fn config(address: impl ToString, settings: &[(&str, &str)]) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address.to_string());
    for (key, value) in settings {
        config.set(*key, *value);
    }
    config
}

/// Produces `(key, value)` pairs with idempotence, and returns the partition and offset of each. With a
/// `transactional.id` among the `settings`, they are one committed transaction.
pub(crate) async fn produce(
    address: impl ToString,
    topic: &str,
    settings: &[(&str, &str)],
    records: impl IntoIterator<Item = (String, String)>,
) -> Vec<(i32, i64)> {
    let mut config = config(address, settings);
    let is_transactional = config.get("transactional.id").is_some();
    let producer: BaseProducer<Deliveries> =
        config.set("enable.idempotence", "true").create_with_context(Deliveries::default()).unwrap();
    let (topic, records) = (topic.to_owned(), Vec::from_iter(records));
    let send = move || {
        if is_transactional {
            producer.init_transactions(TIMEOUT).and_then(|()| producer.begin_transaction()).unwrap();
        }
        for (index, (key, value)) in records.iter().enumerate() {
            let record = BaseRecord::with_opaque_to(&topic, index).key(key).payload(value);
            producer.send(record).map_err(|(error, _)| error).unwrap();
        }
        // Each record is acknowledged or fails within `message.timeout.ms`.
        while producer.context().0.lock().len() < records.len() {
            producer.poll(Duration::from_millis(10));
        }
        if is_transactional {
            producer.commit_transaction(TIMEOUT).unwrap();
        }
        producer.context().0.lock().values().cloned().collect::<Result<_, _>>().unwrap()
    };
    tokio::task::spawn_blocking(send).await.unwrap()
}

/// The partition and offset of each record, or its error, by the record's index.
#[derive(Default)]
struct Deliveries(Mutex<BTreeMap<usize, KafkaResult<(i32, i64)>>>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, index: usize) {
        let result =
            result.as_ref().map(|it| (it.partition(), it.offset())).map_err(|(error, _)| error.clone());
        self.0.lock().insert(index, result);
    }
}

/// Reads the committed records of every partition, from offset `from` or else from the log start offset.
pub(crate) async fn consume(address: impl ToString, topic: &str, from: i64) -> Vec<Record> {
    let settings = [
        ("group.id", "unused"),
        ("enable.auto.commit", "false"),
        ("enable.partition.eof", "true"),
        ("auto.offset.reset", "earliest"),
        // The client reports the end of a partition only after an empty fetch.
        ("fetch.wait.max.ms", "10"),
    ];
    let consumer: BaseConsumer = config(address, &settings).create().unwrap();
    let topic = topic.to_owned();
    tokio::task::spawn_blocking(move || read_to_end(&consumer, &topic, from)).await.unwrap()
}

fn read_to_end(consumer: &BaseConsumer, topic: &str, from: i64) -> Vec<Record> {
    let metadata = consumer.fetch_metadata(Some(topic), TIMEOUT).unwrap();
    assert_eq!(metadata.topics()[0].error(), None, "{topic}");
    let mut unfinished = BTreeSet::from_iter(metadata.topics()[0].partitions().iter().map(|it| it.id()));
    let mut assignment = TopicPartitionList::new();
    for partition in &unfinished {
        assignment.add_partition_offset(topic, *partition, Offset::Offset(from)).unwrap();
    }
    consumer.assign(&assignment).unwrap();

    let deadline = Instant::now() + TIMEOUT;
    let mut records = Vec::new();
    while !unfinished.is_empty() {
        match consumer.poll(deadline.saturating_duration_since(Instant::now())) {
            Some(Ok(message)) => records.push(Record {
                partition: message.partition(),
                offset: message.offset(),
                timestamp: message.timestamp().to_millis().unwrap_or(-1),
                key: String::from_utf8(message.key().unwrap_or_default().to_vec()).unwrap(),
                value: message.payload().unwrap_or_default().to_vec(),
            }),
            Some(Err(KafkaError::PartitionEOF(partition))) => drop(unfinished.remove(&partition)),
            // The client reports each broker that is down, and connects again by itself.
            Some(Err(error)) if is_about_a_connection(&error) => {}
            Some(Err(error)) => panic!("reading {topic}: {error}"),
            None => assert!(Instant::now() < deadline, "partitions {unfinished:?} of {topic} do not end"),
        }
    }
    records
}

fn is_about_a_connection(error: &KafkaError) -> bool {
    use rdkafka::error::RDKafkaErrorCode::{AllBrokersDown, BrokerTransportFailure};
    matches!(error.rdkafka_error_code(), Some(BrokerTransportFailure | AllBrokersDown))
}
