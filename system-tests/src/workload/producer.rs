//! Producers: each a real client on a thread of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::config::ClientConfig;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Header, Message as _, OwnedHeaders};
use rdkafka::producer::{
    BaseProducer, BaseRecord, DeliveryResult, Producer as _, ProducerContext, PurgeConfig,
};
use rdkafka::util::Timeout;

use super::history::{Clock, Fate, Fates, Outcome, Sent};
use super::keys::Keys;
use super::pace::Pace;
use super::record::{RecordId, STAMP_HEADER, Stamp};
use super::sent_log::{HistoryFull, SentLog};
use super::threads::join_or_detach;
use super::transaction::{flush, retry_step};
use crate::wait;

/// The delivery timeout, longer than any scenario keeps a disk full.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(600);
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The size of a producer's buffer of unacknowledged records.
const QUEUE_KIB: &str = "16384";

/// The producer load on a topic.
#[derive(Clone, Debug)]
pub struct Load {
    /// The topic.
    pub topic: String,
    /// The number of partitions, which are written round-robin.
    pub partitions: i32,
    /// The number of concurrent producers.
    pub producers: u32,
    /// The size of a record's value.
    pub record_bytes: usize,
    /// The rate of each producer, or `None` for no limit.
    pub records_per_second: Option<u32>,
    /// The records per transaction, or `None` for no transactions. Every fourth transaction is aborted.
    pub transaction_records: Option<u32>,
    /// Whether the topic keeps only the last record of each key.
    pub compacted: bool,
    /// Further settings of the client, such as `acks` or `compression.type`.
    pub client: Vec<(String, String)>,
}

/// Further choices for a [`Load`].
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadOptions {
    pub(crate) has_tombstones: bool,
    is_unchecked: bool,
}

impl LoadOptions {
    /// Whether new keys keep coming, and some are deleted permanently. This is meant for compacted topics.
    #[must_use]
    pub const fn tombstones(self, has_tombstones: bool) -> Self {
        Self { has_tombstones, ..self }
    }

    /// Whether the records will not be read back. Such a load keeps only a sample of its history, so it can
    /// run for any time.
    #[must_use]
    pub const fn unchecked(self, is_unchecked: bool) -> Self {
        Self { is_unchecked, ..self }
    }
}

impl Load {
    /// One idempotent producer of 16 KiB records at full speed.
    #[must_use]
    pub fn new(topic: impl Into<String>, partitions: i32) -> Self {
        Self {
            topic: topic.into(),
            partitions,
            producers: 1,
            record_bytes: 16 << 10,
            records_per_second: None,
            transaction_records: None,
            compacted: false,
            client: Vec::new(),
        }
    }

    /// Sets a property of the client.
    #[must_use]
    pub fn client(mut self, key: &str, value: &str) -> Self {
        self.client.push((key.into(), value.into()));
        self
    }

    /// Whether the producers have idempotence enabled.
    #[must_use]
    pub fn is_idempotent(&self) -> bool {
        !self.client.iter().any(|(key, value)| key == "enable.idempotence" && value == "false")
    }

    fn transaction_timeout(&self) -> Duration {
        let own = self.client.iter().rfind(|(key, _)| key == "transaction.timeout.ms");
        own.and_then(|(_, ms)| ms.parse().ok()).map_or(TRANSACTION_TIMEOUT, Duration::from_millis)
    }

    /// Starts the producers. They stop by themselves when their history has 5 million records.
    ///
    /// # Errors
    /// When the client refuses its settings.
    pub fn start(&self, bootstrap: &str, clock: Clock) -> anyhow::Result<Producers> {
        self.start_with(bootstrap, clock, LoadOptions::default())
    }

    pub(crate) fn start_with(
        &self,
        bootstrap: &str,
        clock: Clock,
        options: LoadOptions,
    ) -> anyhow::Result<Producers> {
        let shared = Arc::new(Shared {
            clock,
            sent: Mutex::new(if options.is_unchecked { SentLog::sampled() } else { SentLog::complete() }),
            last_error: Mutex::default(),
            acknowledged: Arc::default(),
            is_paused: AtomicBool::new(false),
            stop: AtomicBool::new(false),
            abandon: AtomicBool::new(false),
        });
        let workers = (0..self.producers)
            .map(|number| {
                let worker = Worker {
                    number,
                    load: self.clone(),
                    keys: Keys::of(self, options.has_tombstones),
                    pace: self.records_per_second.map(Pace::new),
                    bootstrap: bootstrap.to_owned(),
                    client: self.connect(number, bootstrap, &shared)?,
                    shared: Arc::clone(&shared),
                };
                std::thread::Builder::new()
                    .name(format!("producer-{number}"))
                    .spawn(move || worker.run())
                    .context("starting a producer's thread")
            })
            .collect::<anyhow::Result<Vec<_>>>()?;
        Ok(Producers { load: self.clone(), shared, workers })
    }

    fn connect(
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
            // librdkafka requires `message.timeout.ms` to be at most `transaction.timeout.ms`.
            config
                .set("linger.ms", "5")
                .set("message.timeout.ms", "60000")
                .set("transactional.id", format!("{}-{number}", self.topic))
                .set("transaction.timeout.ms", TRANSACTION_TIMEOUT.as_millis().to_string());
        } else {
            // When a pipelined batch gets OUT_OF_ORDER_SEQUENCE_NUMBER because the batch before it was
            // refused, librdkafka bumps its epoch and resends the unacknowledged batches of all partitions.
            // That duplicates those that were written.
            config.set("max.in.flight.requests.per.connection", "1");
            // Otherwise a load with a rate sends one request for each record.
            config.set("linger.ms", "50");
        }

        for (key, value) in &self.client {
            config.set(key, value);
        }
        config.create_with_context(Deliveries(Arc::clone(shared))).context("making a producer")
    }
}

/// The state shared by a workload's threads.
struct Shared {
    clock: Clock,
    sent: Mutex<SentLog>,
    last_error: Mutex<Option<String>>,
    acknowledged: Arc<AtomicU64>,
    is_paused: AtomicBool,
    stop: AtomicBool,
    /// Set to stop without waiting for in-flight records.
    abandon: AtomicBool,
}

impl Shared {
    fn record_error(&self, error: &KafkaError) {
        *self.last_error.lock() = Some(error.to_string());
    }

    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn is_abandoned(&self) -> bool {
        self.abandon.load(Ordering::Relaxed) || (self.stopped() && wait::is_interrupted())
    }
}

/// Running producers. Dropping them stops them without waiting for in-flight records.
pub struct Producers {
    load: Load,
    shared: Arc<Shared>,
    workers: Vec<JoinHandle<Fates>>,
}

/// The results of stopped producers.
#[derive(Clone)]
pub struct Written {
    /// The load.
    pub load: Load,
    /// Every record that was sent.
    pub sent: Vec<Sent>,
    /// The transaction outcomes.
    pub transactions: Fates,
}

impl Written {
    /// The longest time from a send to its acknowledgement, which measures the longest outage.
    #[must_use]
    pub fn longest_wait(&self) -> Duration {
        let acknowledged =
            self.sent.iter().filter(|sent| matches!(sent.outcome, Outcome::Acknowledged { .. }));
        acknowledged.map(|sent| sent.done_at.saturating_sub(sent.sent_at)).max().unwrap_or_default()
    }

    /// The number of acknowledged records outside aborted transactions.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        let acknowledged =
            self.sent.iter().filter(|sent| matches!(sent.outcome, Outcome::Acknowledged { .. }));
        acknowledged.filter(|sent| self.is_committed(sent)).count() as u64
    }

    fn is_committed(&self, sent: &Sent) -> bool {
        let fate = |transaction| self.transactions.get(&(sent.stamp.id.producer, transaction));
        sent.stamp.transaction.is_none_or(|transaction| fate(transaction) == Some(&Fate::Committed))
    }
}

impl Producers {
    /// The number of records acknowledged so far.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Pauses or resumes sending. Records that were already sent are still delivered.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.shared.is_paused.store(is_paused, Ordering::Relaxed);
    }

    /// The latest error of a send, a delivery or a transaction.
    pub(crate) fn last_error(&self) -> Option<String> {
        self.shared.last_error.lock().clone()
    }

    /// The highest offset acknowledged so far, by partition.
    pub(crate) fn last_offsets(&self) -> BTreeMap<i32, i64> {
        self.shared.sent.lock().last_offsets().clone()
    }

    /// Fails if the producers have stopped because their history is full.
    pub(crate) fn check_limit(&self) -> Result<(), HistoryFull> {
        if self.shared.sent.lock().is_full() { Err(HistoryFull(self.load.topic.clone())) } else { Ok(()) }
    }

    /// A counter of acknowledged records that outlives the producers.
    #[must_use]
    pub fn counter(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.shared.acknowledged)
    }

    /// Stops sending, waits a limited time for outstanding deliveries, and returns the history.
    #[must_use]
    pub fn stop(mut self) -> Written {
        self.shared.stop.store(true, Ordering::Relaxed);
        let transactions =
            self.workers.drain(..).flat_map(|worker| worker.join().unwrap_or_default()).collect();
        let log = self.shared.sent.lock();
        // Scale the record size, so that a sampled history still adds up to the bytes written.
        let load = Load { record_bytes: self.load.record_bytes * log.stride(), ..self.load.clone() };
        Written { load, sent: log.to_vec(), transactions }
    }

    /// Stops at once, without waiting for in-flight records.
    #[must_use]
    pub fn abandon(self) -> Written {
        self.shared.abandon.store(true, Ordering::Relaxed);
        self.stop()
    }
}

impl Drop for Producers {
    fn drop(&mut self) {
        self.shared.abandon.store(true, Ordering::Relaxed);
        self.shared.stop.store(true, Ordering::Relaxed);
        join_or_detach(&mut self.workers);
    }
}

/// Handles delivery reports. The opaque value is the send time in microseconds.
struct Deliveries(Arc<Shared>);

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, sent_at_us: usize) {
        let (message, outcome) = match result {
            // A retried record may be acknowledged without an offset, which the client reports as negative.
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

struct Worker {
    number: u32,
    load: Load,
    keys: Keys,
    pace: Option<Pace>,
    bootstrap: String,
    client: BaseProducer<Deliveries>,
    shared: Arc<Shared>,
}

/// The time that a stopping producer waits for outstanding deliveries.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(20);

impl Worker {
    fn run(mut self) -> Fates {
        let transactions = match self.load.transaction_records {
            None => {
                let shared = Arc::clone(&self.shared);
                (0..).take_while(|_| !shared.stopped()).for_each(|sequence| self.send(sequence, None));
                Fates::new()
            }
            Some(records) => self.run_transactions(records),
        };
        let started = Instant::now();
        while self.client.in_flight_count() > 0
            && !self.shared.is_abandoned()
            && started.elapsed() < DRAIN_TIMEOUT
        {
            self.client.poll(POLL);
        }
        self.client.purge(PurgeConfig::default().queue().inflight());
        let _ = self.client.flush(Timeout::After(POLL));
        transactions
    }

    fn run_transactions(&mut self, records: u32) -> Fates {
        let mut fates = Fates::new();
        self.init_transactions();
        let mut sequence = 0;
        for transaction in 0.. {
            if self.shared.stopped() || self.client.begin_transaction().is_err() {
                break;
            }
            let begun = Instant::now();
            for _ in 0..records {
                self.send(sequence, Some(transaction));
                sequence += 1;
            }
            let fate = self.end_transaction(transaction % 4 == 3);
            fates.insert((self.number, transaction), fate);

            // The coordinator fences a producer whose transaction has timed out. An application starts a new
            // one.
            let has_timed_out = fate == Fate::Unknown && begun.elapsed() >= self.load.transaction_timeout();
            if !self.shared.stopped() && (has_timed_out || self.has_aborted_too_early(transaction)) {
                let Ok(client) = self.load.connect(self.number, &self.bootstrap, &self.shared) else { break };
                self.client = client;
                self.init_transactions();
            }
        }
        fates
    }

    fn init_transactions(&self) {
        while !self.shared.stopped() {
            if self.retry_step(|timeout| self.client.init_transactions(timeout)).is_ok() {
                break;
            }
        }
    }

    /// librdkafka may abort a transaction whose AddPartitionsToTxn never reached the coordinator. Kafka also
    /// rejects that abort, which is fatal to the client. After an acknowledged record, the same error would
    /// be a broker bug.
    fn has_aborted_too_early(&self, transaction: u32) -> bool {
        let is_acknowledged = |sent: Sent| {
            (sent.stamp.id.producer, sent.stamp.transaction) == (self.number, Some(transaction))
                && matches!(sent.outcome, Outcome::Acknowledged { .. })
        };
        matches!(self.client.client().fatal_error(), Some((RDKafkaErrorCode::InvalidTransactionalState, _)))
            && !self.shared.sent.lock().iter().any(is_acknowledged)
    }

    /// Commits or aborts the transaction, retrying on retriable errors.
    fn end_transaction(&self, abort: bool) -> Fate {
        let mut aborting = abort;
        loop {
            // Ending a transaction waits for all delivery reports, but only `flush` polls for them.
            if self.retry_step(|_| flush(&self.client)).is_err() && aborting {
                self.client.purge(PurgeConfig::default().queue().inflight());
                let _ = self.client.flush(Timeout::After(POLL));
            }
            let (result, fate) = if aborting {
                (self.retry_step(|timeout| self.client.abort_transaction(timeout)), Fate::Aborted)
            } else {
                (self.retry_step(|timeout| self.client.commit_transaction(timeout)), Fate::Committed)
            };
            match result {
                Ok(()) => return fate,
                Err(_) if self.shared.is_abandoned() => return Fate::Unknown,
                Err(KafkaError::Transaction(error)) if error.txn_requires_abort() => aborting = true,
                Err(KafkaError::Transaction(error)) if error.is_retriable() && !self.shared.stopped() => {}
                Err(_) => return Fate::Unknown,
            }
        }
    }

    /// Retries a transaction step, unless the load is abandoned.
    fn retry_step(&self, step: impl FnMut(Timeout) -> Result<(), KafkaError>) -> Result<(), KafkaError> {
        retry_step(|| self.shared.is_abandoned(), step).inspect_err(|error| self.shared.record_error(error))
    }

    /// Hands one record to the client, waiting while its queue is full.
    fn send(&mut self, sequence: u64, transaction: Option<u32>) {
        let stamp = Stamp { id: RecordId { producer: self.number, sequence }, transaction };
        let is_tombstone = self.keys.is_tombstone(stamp.id);
        let mut value = Vec::with_capacity(self.load.record_bytes);
        stamp.encode(if is_tombstone { 0 } else { self.load.record_bytes }, &mut value);

        let key = self.keys.key(stamp.id).to_string();
        let partition =
            i32::try_from(sequence % u64::try_from(self.load.partitions.max(1)).unwrap_or(1)).unwrap_or(0);
        let sent_at_us = usize::try_from(self.shared.clock.now().as_micros()).unwrap_or(0);
        let record = BaseRecord::with_opaque_to(&self.load.topic, sent_at_us).partition(partition).key(&key);
        let mut record = if is_tombstone {
            record.headers(OwnedHeaders::new().insert(Header { key: STAMP_HEADER, value: Some(&value) }))
        } else {
            record.payload(&value)
        };

        while let Err((error, refused)) = self.client.send(record) {
            if error.rdkafka_error_code() != Some(RDKafkaErrorCode::QueueFull) || self.shared.stopped() {
                self.shared.record_error(&error);
                // A client that refuses every record must not make this thread spin.
                self.client.poll(if self.shared.stopped() { Duration::ZERO } else { POLL });
                return;
            }
            record = refused;
            self.client.poll(POLL);
        }
        self.client.poll(Duration::ZERO);
        self.wait_until_due();
    }

    /// Polls the client until the next record is due.
    fn wait_until_due(&mut self) {
        while self.shared.is_paused.load(Ordering::Relaxed) && !self.shared.stopped() {
            self.client.poll(POLL);
        }
        let Some(pace) = &mut self.pace else { return };
        let due = pace.next(self.shared.clock.now());
        while let Some(left) = due.checked_sub(self.shared.clock.now()).filter(|left| !left.is_zero()) {
            self.client.poll(left.min(POLL));
        }
    }
}
