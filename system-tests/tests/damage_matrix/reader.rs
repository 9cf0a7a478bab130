//! Reads partitions with librdkafka and compares them with the expected records.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kafka_protocol::error::ResponseError;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaError;
use rdkafka::message::Message as _;
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::fixture::{Fixture, LATE};
use super::writer::{Partition, Record};
use super::{Outcome, TIMEOUT};

const POLL: Duration = Duration::from_millis(20);
/// How long the consumer must receive nothing before its fetch errors are treated as permanent. The delay lets the
/// transient errors of a broker's start-up pass.
const ERROR_DURATION: Duration = Duration::from_secs(3);

/// The partitions that are not served completely and correctly, with the outcome of each.
pub(crate) type Problems = BTreeMap<Partition, Outcome>;

/// Reads and verifies a topic. Limited to one topic, because librdkafka's EOF events do not name the topic.
pub(crate) struct Reader<'a> {
    fixture: &'a Fixture,
    topic: &'a str,
    consumer: BaseConsumer,
    /// The records still to be read, by partition.
    pending: BTreeMap<i32, &'a [Record]>,
    problems: Problems,
}

impl<'a> Reader<'a> {
    /// Verifies `topic` by reading from the beginning, and then from the middle of each segment to exercise the
    /// offset and time indexes.
    pub(crate) fn check(fixture: &'a Fixture, topic: &'a str) -> anyhow::Result<Problems> {
        // `check.crcs` keeps its default, false: the broker must not rely on clients to find damage.
        let consumer = ClientConfig::new()
            .set("bootstrap.servers", fixture.cluster.bootstrap())
            .set("group.id", "matrix")
            .set("enable.auto.commit", "false")
            .set("enable.partition.eof", "true")
            .set("isolation.level", "read_committed")
            .set("auto.offset.reset", "earliest")
            .set("fetch.wait.max.ms", "10")
            .set("topic.metadata.refresh.interval.ms", "1000")
            .create()?;
        let mut reader =
            Self { fixture, topic, consumer, pending: BTreeMap::new(), problems: Problems::new() };
        for sixths in [0, 1, 3, 5] {
            reader.seek(sixths)?;
            reader.read()?;
        }
        Ok(reader.problems)
    }

    fn seek(&mut self, sixths: usize) -> anyhow::Result<()> {
        // Seek by offset in the first segment (the first two sixths of the records), and by timestamp elsewhere. The
        // first segment's transaction markers have later timestamps than the records that follow them, so a timestamp
        // lookup could stop at a marker before the wanted record.
        let by_time = sixths > 1;
        let mut positions = TopicPartitionList::new();
        for (partition @ (topic, index), records) in &self.fixture.expected {
            if topic == self.topic && !self.problems.contains_key(partition) {
                let records = &records[records.len() * sixths / 6..];
                self.pending.insert(*index, records);
                let position = match sixths {
                    // Start at offset 0, except in the `LATE` topic, which is read from its first expected record.
                    // That topic's earlier records were deleted, and as in Kafka they may reappear if the log start
                    // offset is lost.
                    0 if self.topic != LATE => 0,
                    _ if by_time => records[0].timestamp,
                    _ => records[0].offset,
                };
                positions.add_partition_offset(topic, *index, Offset::Offset(position))?;
            }
        }

        if by_time && positions.count() > 0 {
            positions = self.consumer.offsets_for_times(positions, TIMEOUT)?;
            for found in positions.elements() {
                let wanted = Offset::Offset(self.pending[&found.partition()][0].offset);
                if found.offset() != wanted {
                    let reason = format!("a timestamp lookup gives {found:?} instead of {wanted:?}");
                    self.finish(found.partition(), Outcome::Wrong(reason));
                }
            }
        }
        Ok(self.consumer.assign(&positions)?)
    }

    fn read(&mut self) -> anyhow::Result<()> {
        let (started, mut progress) = (Instant::now(), Instant::now());
        let mut unprobed = Vec::new();
        while !self.pending.is_empty() && started.elapsed() < TIMEOUT {
            let polled = self
                .consumer
                .poll(POLL)
                .map(|polled| polled.map(|message| (message.partition(), Record::of(&message))));
            match polled {
                Some(Ok((index, record))) => self.compare(index, Some(&record)),
                Some(Err(KafkaError::PartitionEOF(index))) => self.compare(index, None),
                _ if progress.elapsed() >= ERROR_DURATION && !self.fixture.is_replicated() => {
                    // Probe one partition between polls: the consumer may only be slow to start.
                    if unprobed.is_empty() {
                        unprobed.extend(self.pending.keys());
                    }
                    self.collect_errors(unprobed.pop().as_slice())?;
                    continue;
                }
                _ => continue,
            }
            progress = Instant::now();
        }

        self.collect_errors(&Vec::from_iter(self.pending.keys().copied()))?;
        for (index, left) in self.pending.clone() {
            self.finish(
                index,
                Outcome::Wrong(format!("the consumer stalls without an error, {} records early", left.len())),
            );
        }
        Ok(())
    }

    /// Compares a consumed record, or `None` for the end of the partition, with the next expected record.
    fn compare(&mut self, index: i32, found: Option<&Record>) {
        let Some(wanted) = self.pending.get_mut(&index).map(|left| left.split_off_first()) else { return };
        let reason = match (wanted, found) {
            (None, None) => return self.finish(index, Outcome::Served),
            (Some(wanted), Some(found)) if wanted == found => return,
            (Some(wanted), None) => format!("the log ends silently before offset {}", wanted.offset),
            (Some(wanted), Some(found)) if wanted.offset == found.offset => {
                format!("the record at offset {} has changed", found.offset)
            }
            (Some(wanted), Some(found)) if wanted.offset < found.offset => {
                format!("offsets {}..{} are skipped silently", wanted.offset, found.offset)
            }
            (_, Some(found)) => {
                format!("offset {} is delivered, but is aborted, uncommitted or a repeat", found.offset)
            }
        };
        self.finish(index, Outcome::Wrong(reason));
    }

    /// Fetches directly from node 1 to learn the errors that the consumer is silently retrying.
    fn collect_errors(&mut self, partitions: &[i32]) -> anyhow::Result<()> {
        let (operator, positions) = (self.fixture.cluster.operator(), self.consumer.position()?);
        for &index in partitions {
            let Some(&left) = self.pending.get(&index) else { continue };
            let position =
                positions.find_partition(self.topic, index).and_then(|found| found.offset().to_raw());
            // Find the offset at which fetching fails by trying each one from the consumer's position to the next
            // expected record. The position does not advance over aborted records, so the consumer may be stuck
            // anywhere in that range.
            let from = position.unwrap_or(0).max(0);
            for offset in from..=left.first().map_or(from + 1, |next| next.offset) {
                let error = operator.fetch_error(1, self.topic, index, offset)?;
                if let Some(error) = error.filter(|error| *error != ResponseError::OffsetOutOfRange) {
                    self.finish(index, Outcome::Error(format!("{error} at offset {offset}")));
                    break;
                }
            }
        }
        Ok(())
    }

    fn finish(&mut self, index: i32, outcome: Outcome) {
        self.pending.remove(&index);
        if outcome != Outcome::Served {
            self.problems.insert((self.topic.to_owned(), index), outcome);
        }
    }
}
