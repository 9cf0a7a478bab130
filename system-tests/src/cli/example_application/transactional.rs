//! The example application as one of several members of a group, which writes and commits in transactions.
//!
//! It aborts a transaction that fails, and reads its records again. On other errors it exits, and relies on being
//! started again.

use std::collections::BTreeMap;
use std::mem::ManuallyDrop;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext, ConsumerGroupMetadata, Rebalance};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, Producer as _};
use rdkafka::{ClientContext, Message as _, Offset, TopicPartitionList};

use super::{Arguments, Bug, Failures, INPUT, Invoice, NAME, POLL_TIMEOUT, REQUEST_TIMEOUT, send};
use crate::clients::workload::poll_subscribed;
use crate::wait::{self, TIMEOUT};

/// How long a transaction may take before the process exits. librdkafka can block beyond its own timeouts.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a batch collects orders. A paused member therefore nearly always has some that it has not written.
const COMMIT_INTERVAL: Duration = Duration::from_secs(3);
const MAX_BATCH_RECORDS: usize = 1000;

enum Change {
    Revoked,
    Assigned(ConsumerGroupMetadata),
}

/// What has happened to the assignment, until the main loop takes it.
#[derive(Default)]
struct Assignments {
    latest: Mutex<Option<Change>>,
    /// The session has expired, so another member may have the partitions already.
    was_lost: AtomicBool,
}

impl ClientContext for Assignments {}

impl ConsumerContext for Assignments {
    fn pre_rebalance(&self, consumer: &BaseConsumer<Self>, _: &Rebalance<'_>) {
        self.was_lost.fetch_or(consumer.assignment_lost(), Ordering::Relaxed);
    }

    fn post_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        *self.latest.lock() = match rebalance {
            Rebalance::Assign(_) => consumer.group_metadata().map(Change::Assigned),
            _ => Some(Change::Revoked),
        };
    }
}

/// Invoices, and the offsets of their orders in each partition.
#[derive(Default)]
struct Batch {
    invoices: Vec<Invoice>,
    offsets: BTreeMap<i32, Range<i64>>,
    started: Option<Instant>,
}

impl Batch {
    fn is_due(&self) -> bool {
        self.invoices.len() >= MAX_BATCH_RECORDS
            || self.started.is_some_and(|started| started.elapsed() >= COMMIT_INTERVAL)
    }
}

impl Arguments {
    pub(super) fn process_in_transactions(&self, id: &str) -> anyhow::Result<()> {
        let producer: BaseProducer<Failures> = self
            .client()
            .set("transactional.id", id)
            .set("transaction.timeout.ms", "20000")
            .create_with_context(Failures::default())?;
        producer.init_transactions(TIMEOUT)?;
        let consumer: BaseConsumer<Assignments> = self
            .client()
            .set("group.id", NAME)
            .set("enable.auto.commit", "false")
            .set("auto.offset.reset", "earliest")
            .set("session.timeout.ms", "6000")
            .set("heartbeat.interval.ms", "500")
            .create_with_context(Assignments::default())?;
        // Before it has joined, a consumer has no member id and no generation, so the coordinator cannot fence it.
        let mut membership = consumer.group_metadata().context("the consumer has no group")?;
        consumer.subscribe(&[INPUT])?;
        println!("reading {INPUT}");

        let mut batch = Batch::default();
        let mut is_assigned = false;
        while !wait::is_interrupted() {
            let polled = poll_subscribed(&consumer, INPUT, POLL_TIMEOUT);
            let was_lost = consumer.context().was_lost.swap(false, Ordering::Relaxed);
            if was_lost && self.bug == Some(Bug::NotFenced) && !batch.invoices.is_empty() {
                exit_if_blocked(|| commit(&producer, &std::mem::take(&mut batch), &membership))?;
            }
            if let Some(change) = consumer.context().latest.lock().take() {
                // The next assignment starts at the committed offsets.
                batch = Batch::default();
                is_assigned = matches!(change, Change::Assigned(_));
                if let Change::Assigned(current) = change
                    && self.bug != Some(Bug::NotFenced)
                {
                    membership = current;
                }
            }
            if is_assigned && let Ok(Some(order)) = &polled {
                batch.started.get_or_insert_with(Instant::now);
                batch.invoices.push(Invoice::new(order)?);
                let offset = order.offset();
                batch.offsets.entry(order.partition()).or_insert(offset..offset).end = offset + 1;
            }
            if batch.is_due() {
                let batch = std::mem::take(&mut batch);
                is_assigned = exit_if_blocked(|| match commit(&producer, &batch, &membership) {
                    Err(error) if requires_abort(&error) => {
                        println!("aborting: {error}");
                        abort(&producer, &consumer, &batch)
                    }
                    result => result.map(|()| true),
                })?;
            }
        }
        close(consumer)
    }
}

/// Leaves the group. Dropping the consumer would do that too, but can wait forever during a rebalance.
fn close(consumer: BaseConsumer<Assignments>) -> anyhow::Result<()> {
    let consumer = ManuallyDrop::new(consumer);
    consumer.close_queue()?;
    let started = Instant::now();
    while !consumer.closed() && started.elapsed() < REQUEST_TIMEOUT {
        consumer.poll(POLL_TIMEOUT);
    }
    Ok(())
}

fn commit(
    producer: &BaseProducer<Failures>,
    batch: &Batch,
    membership: &ConsumerGroupMetadata,
) -> anyhow::Result<()> {
    let mut offsets = TopicPartitionList::new();
    for (partition, read) in &batch.offsets {
        offsets.add_partition_offset(INPUT, *partition, Offset::Offset(read.end))?;
    }
    producer.begin_transaction()?;
    // A failed delivery makes the commit fail.
    send(producer, &batch.invoices)?;
    producer.send_offsets_to_transaction(&offsets, membership, REQUEST_TIMEOUT)?;
    Ok(producer.commit_transaction(REQUEST_TIMEOUT)?)
}

fn requires_abort(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(KafkaError::Transaction(error)) if error.txn_requires_abort())
}

/// Aborts the transaction, and goes back to the batch's first records. Returns false if that is not possible, because
/// a rebalance has taken the partitions.
fn abort(
    producer: &BaseProducer<Failures>,
    consumer: &BaseConsumer<Assignments>,
    batch: &Batch,
) -> anyhow::Result<bool> {
    producer.abort_transaction(REQUEST_TIMEOUT)?;
    let mut starts = batch.offsets.iter().map(|(partition, read)| (*partition, Offset::Offset(read.start)));
    Ok(starts.all(|(partition, start)| consumer.seek(INPUT, partition, start, REQUEST_TIMEOUT).is_ok()))
}

fn exit_if_blocked<T>(work: impl FnOnce() -> T) -> T {
    let (_working, done) = mpsc::sync_channel::<()>(0);
    std::thread::spawn(move || {
        if done.recv_timeout(BLOCKED_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            println!("a transaction is blocked");
            std::process::exit(1);
        }
    });
    work()
}
