//! Reads a whole topic, to verify its contents.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use rdkafka::Offset;
use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::Message as _;
use rdkafka::topic_partition_list::TopicPartitionList;

use super::group::leave;
use super::history::{Clock, Read};
use super::record::Stamp;
use crate::wait::{self, WaitError};

const POLL: Duration = Duration::from_millis(100);

/// The consumer number, stored in [`Read::reader`], that identifies the final read of a whole topic for verification.
pub(crate) const FINAL_READER: u32 = u32::MAX;

/// The contents of a topic.
#[derive(Debug, Default)]
pub struct Contents {
    /// Every record, in the order in which it was read.
    pub read: Vec<Read>,
    /// The log start offset of each partition.
    pub starts: BTreeMap<i32, i64>,
    /// The partitions whose end was not reached in time.
    pub unfinished: Vec<i32>,
}

/// Reads every partition of `topic` to its end with `read_committed`. A partition is finished once the consumer has
/// reached both its end offset in `ends` and the end of the log as reported by the broker.
///
/// # Errors
/// When the client rejects its settings, or the log start offsets cannot be fetched.
pub fn read_all(
    bootstrap: &str,
    topic: &str,
    ends: &BTreeMap<i32, i64>,
    clock: Clock,
    timeout: Duration,
) -> anyhow::Result<Contents> {
    let consumer = assigned(bootstrap, topic, ends.keys().map(|partition| (*partition, Offset::Beginning)))?;
    let mut contents = read(&consumer, topic, ends, clock, timeout, |_, _| false)?;
    // Stop fetching first, because a long-polling fetch would delay each ListOffsets request on the same
    // connection.
    consumer.unassign().context("ending the fetches")?;
    for partition in ends.keys().filter(|partition| !contents.unfinished.contains(partition)) {
        let start =
            start_offset(&consumer, topic, *partition, timeout).context("asking where a partition begins")?;
        contents.starts.insert(*partition, start);
    }
    leave(consumer);
    Ok(contents)
}

/// Like [`read_all`], but reads a known offset range of each partition. If the consumer reports the end of a
/// partition before the end of its range, the partition counts as finished only if `is_exhausted(partition, offset)`
/// confirms that no readable records remain from that offset on.
pub(crate) fn read_records(
    bootstrap: &str,
    topic: &str,
    ranges: &BTreeMap<i32, Range<i64>>,
    clock: Clock,
    timeout: Duration,
    is_exhausted: impl Fn(i32, i64) -> bool,
) -> anyhow::Result<Contents> {
    // Use explicit offsets: with `Offset::Beginning`, a new client waits 500 ms before it sends ListOffsets.
    let starts = ranges.iter().map(|(partition, range)| (*partition, Offset::Offset(range.start)));
    let consumer = assigned(bootstrap, topic, starts)?;
    let ends = ranges.iter().map(|(partition, range)| (*partition, range.end)).collect();
    let contents = read(&consumer, topic, &ends, clock, timeout, is_exhausted);
    leave(consumer);
    contents
}

/// Creates a consumer that is assigned the given partitions at the given start offsets.
fn assigned(
    bootstrap: &str,
    topic: &str,
    starts: impl Iterator<Item = (i32, Offset)>,
) -> anyhow::Result<BaseConsumer> {
    let consumer: BaseConsumer = client(bootstrap)
        .set("group.id", "reader")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        // Use a short fetch wait, because the client reports EOF only after an empty fetch.
        .set("fetch.wait.max.ms", "10")
        .create()
        .context("making a consumer")?;
    let mut assignment = TopicPartitionList::new();
    for (partition, start) in starts {
        assignment.add_partition_offset(topic, partition, start)?;
    }
    consumer.assign(&assignment)?;
    Ok(consumer)
}

fn read(
    consumer: &BaseConsumer,
    topic: &str,
    ends: &BTreeMap<i32, i64>,
    clock: Clock,
    timeout: Duration,
    is_exhausted: impl Fn(i32, i64) -> bool,
) -> anyhow::Result<Contents> {
    // The timeout restarts on progress, so that a slow machine is not mistaken for a stuck consumer.
    let mut progressed = Instant::now();
    let mut contents = Contents { unfinished: ends.keys().copied().collect(), ..Contents::default() };
    let mut next = BTreeMap::new();
    let mut stopped_early = BTreeMap::new();

    while !contents.unfinished.is_empty() && progressed.elapsed() < timeout {
        if wait::is_interrupted() {
            return Err(WaitError::Interrupted.into());
        }
        match consumer.poll(POLL) {
            Some(Ok(message)) => {
                stopped_early.remove(&message.partition());
                if next.insert(message.partition(), message.offset() + 1) <= Some(message.offset()) {
                    progressed = Instant::now();
                }
                contents.read.push(Read {
                    reader: FINAL_READER,
                    assignment: 0,
                    partition: message.partition(),
                    offset: message.offset(),
                    stamp: Stamp::of(&message),
                    read_at: clock.now(),
                });
            }
            // Before accepting an EOF, check that no expected records remain. An EOF can come too early, because a
            // new leader's high watermark may lag briefly.
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                let position = position(consumer, topic, partition).max(next.get(&partition).copied());
                let position = position.unwrap_or(0);
                if position >= ends.get(&partition).copied().unwrap_or(0) || is_exhausted(partition, position)
                {
                    contents.unfinished.retain(|unfinished| *unfinished != partition);
                } else {
                    stopped_early.insert(partition, position);
                }
            }
            // Ignore other errors, because librdkafka recovers by itself.
            Some(Err(_)) => {}
            // While idle, ask again whether records remain in the partitions that reported EOF before their expected
            // end offset. The first `is_exhausted` query may have failed, and librdkafka will not repeat the EOF to
            // trigger another.
            None => contents.unfinished.retain(|partition| {
                !stopped_early.get(partition).is_some_and(|position| is_exhausted(*partition, *position))
            }),
        }
    }
    Ok(contents)
}

/// Fetches the log start offset. Retries when leadership moves, because librdkafka does not.
fn start_offset(consumer: &BaseConsumer, topic: &str, partition: i32, timeout: Duration) -> KafkaResult<i64> {
    let deadline = Instant::now() + timeout;
    loop {
        match consumer.fetch_watermarks(topic, partition, timeout) {
            Err(KafkaError::MetadataFetch(
                RDKafkaErrorCode::KafkaStorageError | RDKafkaErrorCode::NotLeaderForPartition,
            )) if Instant::now() < deadline && !wait::is_interrupted() => {
                std::thread::sleep(POLL);
                // Refresh the metadata to find the new leader.
                consumer.fetch_metadata(Some(topic), timeout)?;
            }
            result => return result.map(|(start, _)| start),
        }
    }
}

/// The consumer's position, which also advances past transaction markers.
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
        // Shorten the fetch backoff for a full prefetch queue, which is one second by default.
        .set("fetch.queue.backoff.ms", "10")
        .set("reconnect.backoff.ms", "50")
        .set("reconnect.backoff.max.ms", "500")
        .set("topic.metadata.refresh.interval.ms", "2000");
    config
}
