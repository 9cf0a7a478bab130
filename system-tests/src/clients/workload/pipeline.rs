//! An exactly-once pipeline. Its workers copy records from one topic to another, committing the output records and
//! the consumed offsets in the same transaction.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use rdkafka::Offset;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaError;
use rdkafka::message::{Message as _, OwnedMessage};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::topic_partition_list::TopicPartitionList;
use rdkafka::util::Timeout;

use super::group::{Assignments, leave};
use super::subscription::poll_subscribed;
use super::threads::join_or_detach;
use super::{reader, transaction};
use crate::wait;

/// The poll timeout and the maximum record count when collecting the input for one transaction.
const POLL: Duration = Duration::from_millis(50);
const RECORDS_MAX: usize = 50;

/// The running workers of an exactly-once pipeline. Dropping this stops each worker once its current transaction
/// ends.
pub struct Pipeline {
    stop: Arc<AtomicBool>,
    copied: Arc<AtomicU64>,
    workers: Vec<JoinHandle<()>>,
}

impl Pipeline {
    /// Starts `workers` threads that form one consumer group and copy topic `from` to topic `to`. Each record keeps
    /// its partition number.
    ///
    /// # Errors
    /// When a thread cannot be started.
    pub fn start(bootstrap: &str, from: &str, to: &str, workers: u32) -> anyhow::Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let copied = Arc::new(AtomicU64::new(0));
        let worker = |number| {
            let worker = Worker {
                bootstrap: bootstrap.to_owned(),
                from: from.to_owned(),
                to: to.to_owned(),
                number,
                stop: Arc::clone(&stop),
                copied: Arc::clone(&copied),
            };
            let thread = std::thread::Builder::new().name(format!("copier-{number}"));
            thread.spawn(move || worker.run()).context("starting a worker's thread")
        };
        let workers = (0..workers).map(worker).collect::<anyhow::Result<_>>()?;
        Ok(Self { stop, copied, workers })
    }

    /// The number of records copied in committed transactions.
    #[must_use]
    pub fn copied(&self) -> u64 {
        self.copied.load(Ordering::Relaxed)
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        join_or_detach(&mut self.workers);
    }
}

struct Worker {
    bootstrap: String,
    from: String,
    to: String,
    number: u32,
    stop: Arc<AtomicBool>,
    copied: Arc<AtomicU64>,
}

impl Worker {
    fn run(&self) {
        while !self.stop.load(Ordering::Relaxed) && !wait::is_interrupted() {
            // Restart with new clients after an error, as a supervised process would.
            if let Err(error) = self.run_until_error() {
                eprintln!("  restarting copier-{}: {error:#}", self.number);
                wait::pause(POLL);
            }
        }
    }

    /// Creates new clients and copies records until an error occurs or the worker is stopped.
    fn run_until_error(&self) -> anyhow::Result<()> {
        let consumer: BaseConsumer<Assignments> = reader::client(&self.bootstrap)
            .set("group.id", format!("copiers-of-{}", self.from))
            .set("enable.auto.commit", "false")
            .set("session.timeout.ms", "10000")
            .set("heartbeat.interval.ms", "500")
            .create_with_context(Assignments::default())?;
        let copied = self.copy_all(&consumer);
        leave(consumer);
        copied
    }

    fn copy_all(&self, consumer: &BaseConsumer<Assignments>) -> anyhow::Result<()> {
        consumer.subscribe(&[&self.from])?;
        let producer: BaseProducer = ClientConfig::new()
            .set("bootstrap.servers", &self.bootstrap)
            .set("transactional.id", format!("copier-of-{}-{}", self.from, self.number))
            .set("transaction.timeout.ms", "30000")
            .set("message.timeout.ms", "30000")
            .set("socket.timeout.ms", transaction::REQUEST_TIMEOUT.as_millis().to_string())
            .set("linger.ms", "5")
            .set("retry.backoff.ms", "50")
            .set("reconnect.backoff.ms", "50")
            .set("reconnect.backoff.max.ms", "500")
            .create()?;
        let producer = Arc::new(producer);
        retry_step(|timeout| producer.init_transactions(timeout))?;

        while !self.stop.load(Ordering::Relaxed) {
            let records = poll_batch(consumer, &self.from);
            if records.is_empty() {
                continue;
            }
            producer.begin_transaction()?;
            // No abort is needed on error: the replacement producer's `init_transactions` fences this producer and
            // aborts its transaction.
            self.copy(consumer, &producer, &records)?;
            self.copied.fetch_add(records.len() as u64, Ordering::Relaxed);
        }
        Ok(())
    }

    fn copy(
        &self,
        consumer: &BaseConsumer<Assignments>,
        producer: &Arc<BaseProducer>,
        records: &[OwnedMessage],
    ) -> anyhow::Result<()> {
        let mut offsets = TopicPartitionList::new();
        for record in records {
            let copy = BaseRecord::<[u8], [u8]>::to(&self.to)
                .partition(record.partition())
                .payload(record.payload().unwrap_or_default());
            producer.send(copy).map_err(|(error, _)| error)?;
            let next = Offset::Offset(record.offset() + 1);
            match offsets.find_partition(&self.from, record.partition()) {
                Some(mut known) => known.set_offset(next)?,
                None => offsets.add_partition_offset(&self.from, record.partition(), next)?,
            }
        }

        let group = consumer.group_metadata().context("the consumer is in no group")?;
        transaction::send_offsets(producer, offsets, group)?;

        loop {
            match retry_step(|timeout| producer.commit_transaction(timeout)) {
                Ok(()) => return Ok(()),
                Err(KafkaError::Transaction(error)) if error.is_retriable() && !wait::is_interrupted() => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

/// Retries a transactional call until it completes, times out or the test run is interrupted. A request to stop the
/// worker does not cancel the call, because a transaction left open would block `read_committed` consumers.
fn retry_step(step: impl FnMut(Timeout) -> Result<(), KafkaError>) -> Result<(), KafkaError> {
    transaction::retry_step(wait::is_interrupted, step)
}

/// Polls for a bounded batch of records.
fn poll_batch(consumer: &BaseConsumer<Assignments>, topic: &str) -> Vec<OwnedMessage> {
    let mut records = Vec::new();
    while records.len() < RECORDS_MAX {
        let assignment = consumer.context().count();
        let polled = poll_subscribed(consumer, topic, POLL);
        if consumer.context().count() != assignment {
            // Discard the batch after a rebalance. The partitions' next owner rereads these records from the
            // committed offsets.
            records.clear();
        }
        match polled {
            Ok(Some(message)) => records.push(message.detach()),
            Ok(None) => break,
            // The consumer recovers.
            Err(_) => {}
        }
    }
    records
}
