//! Runs producer workloads. Each producer is a librdkafka client on its own thread.

mod client;
mod load;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use rdkafka::error::KafkaError;

pub use self::load::{Load, LoadOptions};
use self::worker::Worker;
use super::history::{Clock, Fate, Fates, Outcome, Sent};
use super::sent_log::{HistoryFull, SentLog};
use super::threads::join_or_detach;
use crate::wait;

impl Load {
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
                let worker = Worker::new(number, self, options, bootstrap, &shared)?;
                std::thread::Builder::new()
                    .name(format!("producer-{number}"))
                    .spawn(move || worker.run())
                    .context("starting a producer's thread")
            })
            .collect::<anyhow::Result<Vec<_>>>()?;
        Ok(Producers { load: self.clone(), shared, workers })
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
    /// The settings of the workload that the producers ran.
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

    pub(crate) fn is_committed(&self, sent: &Sent) -> bool {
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

    /// Fails if the producers have stopped because their history of sent records reached its size limit.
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
        // If only every n-th record was logged, multiply the record size by n so that the total bytes stay
        // correct.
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

#[cfg(test)]
mod tests {
    use rdkafka::config::ClientConfig;
    use rdkafka::consumer::{BaseConsumer, Consumer as _};
    use rdkafka::mocking::MockCluster;

    use super::*;
    use crate::wait::Probe;

    #[test]
    fn a_record_without_a_delivery_report_is_in_the_history() {
        let cluster = MockCluster::new(1).unwrap();
        cluster.create_topic("t", 1, 1).unwrap();
        let bootstrap = cluster.bootstrap_servers();
        let client = vec![("delivery.report.only.error".into(), "true".into())];
        let load = Load { producers: 1, records_per_second: Some(100), client, ..Load::new("t", 1) };
        let producers = load.start(&bootstrap, Clock::start()).unwrap();

        let reader: BaseConsumer = ClientConfig::new().set("bootstrap.servers", bootstrap).create().unwrap();
        let timeout = Duration::from_secs(60);
        let stored = || reader.fetch_watermarks("t", 0, timeout).unwrap().1;
        wait::until(timeout, || Ok(Probe::holds(stored() >= 50, || "too few records".into()))).unwrap();

        let written = producers.abandon();
        let mut sequences: Vec<_> = written.sent.iter().map(|sent| sent.stamp.id.sequence).collect();
        sequences.sort_unstable();
        assert_eq!(sequences, Vec::from_iter(0..sequences.len() as u64));
        assert!(sequences.len() as i64 >= stored());
        assert_eq!(written.acknowledged(), 0);
    }
}
