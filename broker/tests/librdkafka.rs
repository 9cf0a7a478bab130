//! Produces and consumes with librdkafka, so that a test sees what a real client sees.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext};
use rdkafka::{ClientContext, Message as _, Offset, TopicPartitionList};

const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug)]
pub(crate) struct Record {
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

/// Produces `(key, value)` pairs with idempotence, and waits until all are acknowledged.
pub(crate) async fn produce(
    address: impl ToString,
    topic: &str,
    settings: &[(&str, &str)],
    records: impl IntoIterator<Item = (String, String)>,
) {
    let mut config = config(address, settings);
    let producer: BaseProducer<Failures> =
        config.set("enable.idempotence", "true").create_with_context(Failures::default()).unwrap();
    for (key, value) in records {
        producer.send(BaseRecord::to(topic).key(&key).payload(&value)).map_err(|(error, _)| error).unwrap();
    }
    let flush = move || {
        // Each record is acknowledged or fails within `message.timeout.ms`.
        while producer.in_flight_count() > 0 {
            producer.poll(Duration::from_millis(10));
        }
        assert_eq!(producer.context().0.lock().first(), None);
    };
    tokio::task::spawn_blocking(flush).await.unwrap();
}

/// The errors of the records that were not acknowledged.
#[derive(Default)]
struct Failures(Mutex<Vec<KafkaError>>);

impl ClientContext for Failures {}

impl ProducerContext for Failures {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        self.0.lock().extend(result.as_ref().err().map(|(error, _)| error.clone()));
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
