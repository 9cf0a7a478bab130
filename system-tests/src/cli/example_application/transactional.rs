//! The example application as one of several members of a group, which writes and commits in transactions.
//!
//! It exits on any error, and relies on being started again.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext, ConsumerGroupMetadata, Rebalance};
use rdkafka::producer::{BaseProducer, Producer as _};
use rdkafka::{ClientContext, Message as _, Offset, TopicPartitionList};

use super::{
    Arguments, BATCH_RECORDS, Bug, Failures, INPUT, Invoice, NAME, POLL_TIMEOUT, REQUEST_TIMEOUT, send,
};
use crate::wait::{self, TIMEOUT};

/// How long a transaction may take before the process exits. librdkafka can block beyond its own timeouts.
const BLOCKED_TIMEOUT: Duration = Duration::from_secs(30);

/// The group membership of the latest assignment, until the main loop takes it.
#[derive(Default)]
struct Assignments(Mutex<Option<ConsumerGroupMetadata>>);

impl ClientContext for Assignments {}

impl ConsumerContext for Assignments {
    fn post_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if matches!(rebalance, Rebalance::Assign(_)) {
            *self.0.lock() = consumer.group_metadata();
        }
    }
}

/// Invoices, and the offset after their last order in each partition.
#[derive(Default)]
struct Batch {
    invoices: Vec<Invoice>,
    ends: BTreeMap<i32, i64>,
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
        while !wait::is_interrupted() {
            let polled = consumer.poll(POLL_TIMEOUT);
            if let Some(current) = consumer.context().0.lock().take() {
                // The new assignment starts at the committed offsets.
                batch = Batch::default();
                if self.bug != Some(Bug::NotFenced) {
                    membership = current;
                }
            }
            if let Some(Ok(order)) = &polled {
                batch.invoices.push(Invoice::new(order)?);
                batch.ends.insert(order.partition(), order.offset() + 1);
            }
            if batch.invoices.len() >= BATCH_RECORDS || (polled.is_none() && !batch.invoices.is_empty()) {
                exit_if_blocked(|| commit(&producer, &std::mem::take(&mut batch), &membership))?;
            }
        }
        Ok(())
    }
}

fn commit(
    producer: &BaseProducer<Failures>,
    batch: &Batch,
    membership: &ConsumerGroupMetadata,
) -> anyhow::Result<()> {
    let mut offsets = TopicPartitionList::new();
    for (partition, end) in &batch.ends {
        offsets.add_partition_offset(INPUT, *partition, Offset::Offset(*end))?;
    }
    producer.begin_transaction()?;
    // A failed delivery makes the commit fail.
    send(producer, &batch.invoices)?;
    producer.send_offsets_to_transaction(&offsets, membership, REQUEST_TIMEOUT)?;
    Ok(producer.commit_transaction(REQUEST_TIMEOUT)?)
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
