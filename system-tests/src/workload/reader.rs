//! Reading a topic from beginning to end, as a check does.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use rdkafka::Offset;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::Message as _;
use rdkafka::topic_partition_list::TopicPartitionList;

use super::history::{Clock, Read};
use super::record::Stamp;
use crate::wait::{self, WaitError};

const POLL: Duration = Duration::from_millis(100);

/// The contents of a topic.
#[derive(Debug, Default)]
pub struct Contents {
    /// Every record, in the order in which it was read.
    pub read: Vec<Read>,
    /// Where each partition begins.
    pub starts: BTreeMap<i32, i64>,
    /// The partitions whose end was not reached in time.
    pub unfinished: Vec<i32>,
}

/// Reads `topic` as far as `ends` says (the offset after the last record that must be there, by partition)
/// and on to where the cluster says that it ends. Aborted transactions are left out by the client, as the
/// protocol has it.
///
/// # Errors
/// When the client refuses its settings or no broker tells where the partitions begin.
pub fn read_all(
    bootstrap: &str,
    topic: &str,
    ends: &BTreeMap<i32, i64>,
    clock: Clock,
    timeout: Duration,
) -> anyhow::Result<Contents> {
    let consumer: BaseConsumer = client(bootstrap)
        .set("group.id", "reader")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .create()
        .context("making a consumer")?;
    let mut assignment = TopicPartitionList::new();
    for partition in ends.keys() {
        assignment.add_partition_offset(topic, *partition, Offset::Beginning)?;
    }
    consumer.assign(&assignment)?;

    let started = Instant::now();
    let mut contents = Contents { unfinished: ends.keys().copied().collect(), ..Contents::default() };
    let mut next = BTreeMap::new();
    while !contents.unfinished.is_empty() && started.elapsed() < timeout {
        if wait::is_interrupted() {
            return Err(WaitError::Interrupted.into());
        }
        match consumer.poll(POLL) {
            Some(Ok(message)) => {
                next.insert(message.partition(), message.offset() + 1);
                contents.read.push(Read {
                    reader: u32::MAX,
                    assignment: 0,
                    partition: message.partition(),
                    offset: message.offset(),
                    stamp: message.payload().and_then(Stamp::decode),
                    read_at: clock.now(),
                });
            }
            // A new leader may for a moment not know how much of its log is committed: its "end" is not ours
            // then.
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                let position = position(&consumer, topic, partition).max(next.get(&partition).copied());
                if position.unwrap_or(0) >= ends.get(&partition).copied().unwrap_or(0) {
                    contents.unfinished.retain(|unfinished| *unfinished != partition);
                }
            }
            // The client continues by itself after any other error.
            Some(Err(_)) | None => {}
        }
    }
    // On the same connection a fetch that waits for records would block each question.
    consumer.unassign().context("ending the fetches")?;
    for partition in ends.keys().filter(|partition| !contents.unfinished.contains(partition)) {
        let start =
            start_offset(&consumer, topic, *partition, timeout).context("asking where a partition begins")?;
        contents.starts.insert(*partition, start);
    }
    Ok(contents)
}

/// librdkafka retries a fetch while a partition's leadership moves, but leaves this request to its caller.
fn start_offset(consumer: &BaseConsumer, topic: &str, partition: i32, timeout: Duration) -> KafkaResult<i64> {
    let deadline = Instant::now() + timeout;
    loop {
        match consumer.fetch_watermarks(topic, partition, timeout) {
            Err(KafkaError::MetadataFetch(
                RDKafkaErrorCode::KafkaStorageError | RDKafkaErrorCode::NotLeaderForPartition,
            )) if Instant::now() < deadline && !wait::is_interrupted() => {
                std::thread::sleep(POLL);
                // Finds the new leader.
                consumer.fetch_metadata(Some(topic), timeout)?;
            }
            result => return result.map(|(start, _)| start),
        }
    }
}

/// Where the client reads on: past the markers of transactions, which it does not hand over.
fn position(consumer: &BaseConsumer, topic: &str, partition: i32) -> Option<i64> {
    consumer
        .position()
        .ok()?
        .find_partition(topic, partition)?
        .offset()
        .to_raw()
        .filter(|offset| *offset >= 0)
}

/// Settings that every reader shares.
pub(super) fn client(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", bootstrap)
        .set("auto.offset.reset", "earliest")
        .set("isolation.level", "read_committed")
        .set("check.crcs", "true")
        .set("fetch.wait.max.ms", "100")
        .set("fetch.error.backoff.ms", "50")
        .set("reconnect.backoff.ms", "50")
        .set("reconnect.backoff.max.ms", "500")
        .set("topic.metadata.refresh.interval.ms", "2000");
    config
}
