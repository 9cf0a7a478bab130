//! The thread of one producer, which sends records and ends transactions.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _, PurgeConfig};
use rdkafka::util::Timeout;

use super::client::{Deliveries, Pending};
use super::{Load, LoadOptions, Shared};
use crate::clients::workload::history::{Fate, Fates, Outcome, Sent};
use crate::clients::workload::keys::Keys;
use crate::clients::workload::pace::Pace;
use crate::clients::workload::record::{RecordId, STAMP_HEADER, Stamp};
use crate::clients::workload::transaction::{flush, retry_step};

/// The time that a stopping producer waits for outstanding deliveries.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(20);

pub(super) struct Worker {
    number: u32,
    load: Load,
    keys: Keys,
    pace: Option<Pace>,
    bootstrap: String,
    client: BaseProducer<Deliveries>,
    shared: Arc<Shared>,
}

impl Worker {
    pub(super) fn new(
        number: u32,
        load: &Load,
        options: LoadOptions,
        bootstrap: &str,
        shared: &Arc<Shared>,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            number,
            load: load.clone(),
            keys: Keys::of(load, options.has_tombstones),
            pace: load.records_per_second.map(Pace::new),
            bootstrap: bootstrap.to_owned(),
            client: load.connect(number, bootstrap, shared)?,
            shared: Arc::clone(shared),
        })
    }

    pub(super) fn run(mut self) -> Fates {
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

            // The coordinator fences a producer whose transaction has timed out. Create a new producer, as an
            // application would.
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

    /// Whether the producer hit a fatal error because it aborted a transaction before its `AddPartitionsToTxn`
    /// request reached the coordinator. Apache Kafka also rejects such an abort, so it is not a broker bug. Returns
    /// false if any record of the transaction was acknowledged, because the coordinator must then have known about
    /// the transaction.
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
            // Flush first: commit and abort wait for all delivery reports, but do not poll for them.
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

    /// Retries a transactional call, such as a commit. Gives up early if the producers are told to stop without
    /// waiting for in-flight records.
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
        let sent_at = self.shared.clock.now();
        let record =
            BaseRecord::with_opaque_to(&self.load.topic, Box::new(sequence)).partition(partition).key(&key);
        let mut record = if is_tombstone {
            record.headers(OwnedHeaders::new().insert(Header { key: STAMP_HEADER, value: Some(&value) }))
        } else {
            record.payload(&value)
        };

        while let Err((error, refused)) = self.client.send(record) {
            if error.rdkafka_error_code() != Some(RDKafkaErrorCode::QueueFull) || self.shared.stopped() {
                self.shared.record_error(&error);
                // Wait briefly, to avoid a busy loop if the client rejects every record.
                self.client.poll(if self.shared.stopped() { Duration::ZERO } else { POLL });
                return;
            }
            record = refused;
            self.client.poll(POLL);
        }
        self.client.context().expect_report(Pending { stamp, partition, sent_at });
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
