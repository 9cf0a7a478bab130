//! librdkafka producers and consumers for the throughput benchmarks.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::Message as _;
use rdkafka::producer::{
    BaseProducer, BaseRecord, DefaultProducerContext, DeliveryResult, Producer as _, ProducerContext,
    ThreadedProducer,
};
use rdkafka::topic_partition_list::TopicPartitionList;
use rdkafka::{ClientContext, Offset};

const TIMEOUT: Duration = Duration::from_secs(300);

/// A producer context that stores the first delivery error. Any delivery error fails the benchmark, because counting
/// undelivered records would inflate the measured rate.
#[derive(Default)]
struct Failure(OnceLock<KafkaError>);

impl ClientContext for Failure {}

impl ProducerContext for Failure {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Err((error, _)) = result {
            self.0.get_or_init(|| error.clone());
        }
    }
}

/// Sleeps briefly, then polls without blocking. A blocking poll would busy-loop for its last millisecond and take
/// CPU from the brokers.
fn back_off(producer: &BaseProducer<Failure>) {
    std::thread::sleep(Duration::from_millis(1));
    producer.poll(Duration::ZERO);
}

/// Produces `bytes` in records of `record_bytes` with `acks=all`, and returns the elapsed time.
pub(super) fn produce(
    bootstrap: &str,
    topic: &str,
    partitions: i32,
    bytes: u64,
    record_bytes: usize,
) -> anyhow::Result<Duration> {
    let producer: BaseProducer<Failure> = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("acks", "all")
        .set("linger.ms", "5")
        .set("batch.size", "1000000")
        // Match the Java producer's default `buffer.memory` of 32 MiB.
        .set("queue.buffering.max.kbytes", "32768")
        .set("delivery.report.only.error", "true")
        .create_with_context(Failure::default())
        .context("making a producer")?;
    producer.client().fetch_metadata(Some(topic), TIMEOUT).context("looking for the leaders")?;

    let value = vec![b'v'; record_bytes];
    let started = Instant::now();
    // Switch partitions after each batch's worth of records, like the sticky partitioner.
    let sticky_partitions = (0..partitions).cycle().flat_map(|partition| std::iter::repeat_n(partition, 64));
    for (_, partition) in (0..bytes / record_bytes as u64).zip(sticky_partitions) {
        let mut record = BaseRecord::<(), _>::to(topic).partition(partition).payload(&value);
        while let Err((error, refused)) = producer.send(record) {
            if error.rdkafka_error_code() != Some(RDKafkaErrorCode::QueueFull) {
                return Err(error).context("producing");
            }
            record = refused;
            back_off(&producer);
        }
    }

    // This wait is bounded by the client's five-minute delivery timeout.
    while producer.in_flight_count() > 0 {
        back_off(&producer);
    }
    match producer.context().0.get() {
        Some(error) => bail!("a record was not written: {error}"),
        None => Ok(started.elapsed()),
    }
}

/// Consumes a topic to its end. Returns the total size of the values and the elapsed time.
pub(super) fn consume(bootstrap: &str, topic: &str, partitions: i32) -> anyhow::Result<(u64, Duration)> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("group.id", "bench")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("fetch.message.max.bytes", "4194304")
        .create()
        .context("making a consumer")?;

    let mut assignment = TopicPartitionList::new();
    for partition in 0..partitions {
        assignment.add_partition_offset(topic, partition, Offset::Beginning)?;
    }
    consumer.assign(&assignment)?;

    let started = Instant::now();
    let mut bytes = 0;
    let mut unfinished = partitions;
    while unfinished > 0 {
        match consumer.poll(Duration::from_millis(100)) {
            Some(Ok(message)) => bytes += message.payload().map_or(0, <[u8]>::len) as u64,
            Some(Err(KafkaError::PartitionEOF(_))) => unfinished -= 1,
            Some(Err(_)) | None if started.elapsed() > TIMEOUT => {
                bail!("{unfinished} partitions were not read in time")
            }
            Some(Err(_)) | None => {}
        }
    }
    Ok((bytes, started.elapsed()))
}

/// A producer that is ready to begin transactions.
pub(super) struct Transactional(ThreadedProducer<DefaultProducerContext>);

impl Transactional {
    pub(super) fn open(bootstrap: &str, topic: &str, id: &str) -> anyhow::Result<Self> {
        let producer: ThreadedProducer<_> = ClientConfig::new()
            .set("bootstrap.servers", bootstrap)
            .set("transactional.id", id)
            .set("linger.ms", "1")
            .create()
            .context("making a producer")?;
        producer.client().fetch_metadata(Some(topic), TIMEOUT).context("looking for the leaders")?;
        producer.init_transactions(TIMEOUT).context("initializing transactions")?;
        Ok(Self(producer))
    }

    /// Commits one transaction with `records` records, spread over the partitions.
    pub(super) fn commit(
        &self,
        topic: &str,
        partitions: i32,
        records: usize,
        value: &[u8],
    ) -> anyhow::Result<()> {
        self.0.begin_transaction()?;
        for partition in (0..partitions).cycle().take(records) {
            let record = BaseRecord::<(), _>::to(topic).partition(partition).payload(value);
            self.0.send(record).map_err(|(error, _)| error)?;
        }
        // Wait for delivery here, because the commit's own flush polls only every 100 ms.
        while self.0.in_flight_count() > 0 {
            std::thread::sleep(Duration::from_micros(200));
        }
        self.0.commit_transaction(TIMEOUT).context("committing a transaction")
    }
}
