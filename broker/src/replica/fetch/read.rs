//! Reads the partitions of a fetch, and waits for `min_bytes`.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::{AbortedTransaction, EpochEndOffset, PartitionData};
use storage::log::ReadError;
use storage::{PartitionError, StoredRecords};
use tokio::sync::Notify;
use tokio::time::Instant;
use wire::ids::{LeaderEpoch, Offset};
use wire::splice::placeholder;

use super::follower::Follower;
use super::session::{Key, Wanted};
use crate::network::ReadMemory;
use crate::replica::remote::Source;
use crate::replica::{Awaited, Partition, ReplicaError, ReplicaManager, Watcher};

/// The kind of client that is fetching. It determines the highest offset that the fetch may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    /// A follower, which reads up to the log end offset.
    Follower(Follower),
    /// A replica repairing its log, or a tool that compares replicas. It may read up to the log end offset, from a
    /// leader or a follower.
    Debugging,
    /// A `read_uncommitted` consumer, which reads up to the high watermark.
    Uncommitted,
    /// A `read_committed` consumer, which reads up to the last stable offset.
    Committed,
}

impl Reader {
    const fn is_consumer(self) -> bool {
        matches!(self, Self::Uncommitted | Self::Committed)
    }
}

/// The parameters of a fetch, without its partitions.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub(crate) reader: Reader,
    /// The time at which the fetch completes, even with fewer than `bytes_min`.
    pub(crate) deadline: Instant,
    /// The request's `min_bytes`.
    pub(crate) bytes_min: usize,
    /// The request's `max_bytes`. The first batch may exceed it.
    pub(crate) bytes_max: usize,
    /// The consumer's rack, or empty.
    pub(crate) rack: String,
    /// Whether the request names topics by id.
    pub(crate) uses_topic_ids: bool,
    /// Whether only a partition's leader may serve it.
    pub(crate) is_leader_only: bool,
    /// The memory of the records that it has read.
    pub(crate) memory: ReadMemory,
}

/// The delay between reads while a fetch is below `min_bytes`. Without it, every append would cause all
/// partitions to be read again.
const LINGER: Duration = Duration::from_millis(5);

/// The maximum number of partition reads that a lagging consumer's fetch submits together. Submitting them together
/// saves thread wake-ups. The value is half of a log directory's default number of read threads.
const CONCURRENT_READS_MAX: usize = 4;

/// The result of a fetch for each partition: its key, its response and its records. The response itself holds only a
/// placeholder for the records.
pub(crate) type Responses = Vec<(Key, PartitionData, StoredRecords)>;

fn size_bytes(responses: &Responses) -> usize {
    responses.iter().map(|(.., records)| records.size_bytes()).sum()
}

/// Whether the fetch can complete. An error, a divergence or a preferred read replica completes it at once.
fn is_enough(responses: &Responses, bytes_min: usize) -> bool {
    let completes_fetch = |(_, response, _): &(Key, PartitionData, StoredRecords)| {
        response.error_code != 0
            || response.diverging_epoch.end_offset >= 0
            || response.preferred_read_replica.0 >= 0
    };
    size_bytes(responses) >= bytes_min || responses.iter().any(completes_fetch)
}

fn partition_bytes_max(requested: &FetchPartition) -> usize {
    usize::try_from(requested.partition_max_bytes).unwrap_or_default()
}

/// Returns how many of the next partitions can be read concurrently, which is at least one. The sum of their byte
/// `limits` must fit in `room_bytes`, the space left in the response, so that no read depends on the result of
/// another.
fn concurrent_reads(limits: impl Iterator<Item = usize>, room_bytes: usize) -> usize {
    let fitting = limits.take(CONCURRENT_READS_MAX).scan(room_bytes, |room_bytes, limit| {
        *room_bytes = room_bytes.checked_sub(limit)?;
        Some(())
    });
    fitting.count().max(1)
}

impl Fetch {
    /// Runs the fetch, and returns a response for each partition.
    pub(crate) async fn run(&self, replicas: &ReplicaManager, wanted: &[Wanted]) -> Responses {
        let found: Vec<_> = wanted
            .iter()
            .map(|(key, partition)| match self.uses_topic_ids && key.topic_id.is_nil() {
                true => Err(ReplicaError::UnknownTopicId),
                false => replicas.find(&key.topic, key.topic_id, partition.partition),
            })
            .collect();
        let responses = self.read_enough(replicas, &found, wanted).await;
        if self.reader.is_consumer() {
            for (partition, (.., records)) in found.iter().zip(&responses) {
                partition.iter().for_each(|partition| partition.traffic.add_consumed(records.size_bytes()));
            }
        }
        responses
    }

    /// Reads until `bytes_min` is reached or the deadline has passed.
    async fn read_enough(
        &self,
        replicas: &ReplicaManager,
        found: &[Result<Arc<Partition>, ReplicaError>],
        wanted: &[Wanted],
    ) -> Responses {
        let responses = self.read_all(replicas, found, wanted).await;
        // If any partition must be read from remote storage, extend the deadline to give that read time to finish. As
        // in Kafka, the fetch then ignores `min_bytes` and completes as soon as it has any records.
        let remote_wait = found.iter().zip(wanted).find_map(|(found, (_, requested))| {
            found.as_ref().ok()?.remote_wait(Offset(requested.fetch_offset))
        });
        let deadline = remote_wait.map_or(self.deadline, |wait| self.deadline.max(Instant::now() + wait));
        let bytes_min = if remote_wait.is_some() { 1 } else { self.bytes_min };
        if wanted.is_empty() || is_enough(&responses, bytes_min) {
            return responses;
        }
        self.discard(responses);
        let notify = Arc::new(Notify::new());
        let mut timed_out = false;
        loop {
            // Register watchers before reading, so a concurrent append is not missed.
            let _watchers: Vec<Watcher> = found
                .iter()
                .zip(wanted)
                .filter_map(|(found, (_, partition))| {
                    let awaited = self.awaited(Offset(partition.fetch_offset));
                    found.as_ref().ok().map(|found| found.purgatory().enter(awaited, &notify))
                })
                .collect();
            let responses = self.read_all(replicas, found, wanted).await;
            if timed_out || is_enough(&responses, bytes_min) {
                return responses;
            }
            let has_records = size_bytes(&responses) > 0;
            self.discard(responses);
            timed_out = tokio::time::timeout_at(deadline, notify.notified()).await.is_err();
            if !timed_out && has_records {
                tokio::time::sleep_until(self.deadline.min(Instant::now() + LINGER)).await;
            }
        }
    }

    /// Drops responses that are not enough, so that a waiting fetch holds no records.
    pub(super) fn discard(&self, responses: Responses) {
        drop(responses);
        self.memory.clear();
    }

    fn awaited(&self, from: Offset) -> Awaited {
        match self.reader {
            Reader::Follower(..) | Reader::Debugging => Awaited::End(from),
            Reader::Uncommitted => Awaited::HighWatermark(from),
            Reader::Committed => Awaited::LastStable(from),
        }
    }

    pub(super) fn is_enough(&self, responses: &Responses) -> bool {
        is_enough(responses, self.bytes_min)
    }

    async fn read_all(
        &self,
        replicas: &ReplicaManager,
        found: &[Result<Arc<Partition>, ReplicaError>],
        wanted: &[Wanted],
    ) -> Responses {
        let mut responses = Responses::with_capacity(wanted.len());
        let mut total = 0;
        let mut unread = found.iter().zip(wanted);
        while let Some((partition, first)) = unread.next() {
            let read_count = responses.len();
            let is_backlog = matches!(responses.last(), Some((.., StoredRecords::Slice(..))));
            if is_backlog {
                let limits =
                    wanted.iter().skip(read_count).map(|(_, requested)| partition_bytes_max(requested));
                let count = concurrent_reads(limits, self.bytes_max.saturating_sub(total));
                let mut reads = vec![self.respond(replicas, partition, first, total)];
                for (partition, wanted) in unread.by_ref().take(count - 1) {
                    reads.push(self.respond(replicas, partition, wanted, total));
                }
                responses.extend(join_all(reads).await);
            } else {
                responses.push(self.respond(replicas, partition, first, total).await);
            }
            total +=
                responses.iter().skip(read_count).map(|(.., records)| records.size_bytes()).sum::<usize>();
        }
        responses
    }

    /// Reads one partition for a fetch response that already holds `total` bytes of records.
    async fn respond(
        &self,
        replicas: &ReplicaManager,
        partition: &Result<Arc<Partition>, ReplicaError>,
        (key, requested): &Wanted,
        total: usize,
    ) -> (Key, PartitionData, StoredRecords) {
        let (response, records) = match partition {
            Ok(partition) => {
                let read = self.read(replicas, partition, requested, total).await.unwrap_or_else(refused);
                self.send_to_leader(partition, &read.0).unwrap_or(read)
            }
            Err(error) => refused(error.response_error()),
        };
        (key.clone(), response.with_partition_index(requested.partition), records)
    }

    /// Replaces a follower's `response` if it would make a consumer move its position. The follower may lack records
    /// that the leader has, so only the leader can tell that an offset is out of range or has diverged.
    fn send_to_leader(
        &self,
        partition: &Partition,
        response: &PartitionData,
    ) -> Option<(PartitionData, StoredRecords)> {
        let moves_position = response.error_code == ResponseError::OffsetOutOfRange.code()
            || response.diverging_epoch.end_offset >= 0;
        if !moves_position || !self.reader.is_consumer() || partition.leading(|_| ()).is_some() {
            return None;
        }
        let (mut response, records) = refused(ResponseError::NotLeaderOrFollower);
        // After this error, old versions of librdkafka stay with the follower in their rack, unless they are given
        // another replica.
        if !self.rack.is_empty()
            && let Some(following) = partition.following()
        {
            response.preferred_read_replica = following.leader.0.into();
        }
        Some((response, records))
    }

    /// Rejects a follower that is not a replica, and a consumer whose last fetched epoch is ahead of the log.
    fn check_reader(&self, partition: &Partition, requested: &FetchPartition) -> Result<(), ResponseError> {
        let is_ahead = || Some(LeaderEpoch(requested.last_fetched_epoch)) > partition.log().latest_epoch();
        match self.reader {
            Reader::Follower(follower)
                if partition.leading(|it| it.has_follower(follower.id)) != Some(true) =>
            {
                Err(match known_epoch(requested) {
                    LeaderEpoch::NONE => ResponseError::NotLeaderOrFollower,
                    _ => ResponseError::UnknownLeaderEpoch,
                })
            }
            Reader::Uncommitted | Reader::Committed if requested.last_fetched_epoch >= 0 && is_ahead() => {
                Err(ResponseError::OffsetOutOfRange)
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn read(
        &self,
        replicas: &ReplicaManager,
        partition: &Partition,
        requested: &FetchPartition,
        total: usize,
    ) -> Result<(PartitionData, StoredRecords), ResponseError> {
        let from_follower = matches!(self.reader, Reader::Follower(..));
        if self.reader != Reader::Debugging {
            partition
                .check_epoch(known_epoch(requested), self.is_leader_only)
                .map_err(|error| error.response_error())?;
        }
        self.check_reader(partition, requested)?;

        let reached = partition.reached();
        let log = partition.log();
        let response = PartitionData::default()
            .with_high_watermark(reached.high_watermark.0)
            .with_last_stable_offset(reached.last_stable.0)
            .with_log_start_offset(log.start_offset().0)
            .with_aborted_transactions((self.reader == Reader::Committed).then(Vec::new))
            .with_records(Some(bytes::Bytes::new()));
        if let Some(diverging) = diverging(partition, requested)? {
            return Ok((response.with_diverging_epoch(diverging), StoredRecords::default()));
        }
        let from = Offset(requested.fetch_offset);
        let upto = match self.reader {
            Reader::Follower(..) | Reader::Debugging => reached.end,
            Reader::Uncommitted => reached.high_watermark,
            Reader::Committed => reached.last_stable,
        };
        if from < log.start_offset() || from > reached.end {
            return Err(ResponseError::OffsetOutOfRange);
        }
        if !from_follower && let Some(nearer) = replicas.nearer_replica_at(partition, &self.rack, from) {
            return Ok((response.with_preferred_read_replica(nearer.0.into()), StoredRecords::default()));
        }
        if from_follower && from < log.local_start_offset() {
            return Err(ResponseError::OffsetMovedToTieredStorage);
        }

        let bytes_max = partition_bytes_max(requested).min(self.bytes_max.saturating_sub(total));
        // Return no records if there are none to read or the response is full. An empty response never counts as
        // full: its first batch is sent regardless of size, so that the reader makes progress (KIP-74).
        if from >= upto || (bytes_max == 0 && total > 0) || self.is_throttled(replicas, partition) {
            return Ok((response, StoredRecords::default()));
        }
        let found = self.find_within_memory(partition, from..upto, bytes_max, total == 0).await?;
        let Some((records, aborted)) = found else {
            // The records exist, but the disk or remote storage was too slow to return them. Most readers get an
            // empty response and fetch again. A replica that is repairing its log (`Reader::Debugging`) gets an
            // error, because it would conclude from an empty response that this log ends here.
            return if self.reader == Reader::Debugging {
                Err(ResponseError::KafkaStorageError)
            } else {
                Ok((response, StoredRecords::default()))
            };
        };

        let aborted = (self.reader == Reader::Committed).then_some(aborted);
        let aborted = aborted.map(|aborted| {
            let transaction = |aborted: storage::AbortedTransaction| {
                AbortedTransaction::default()
                    .with_producer_id(aborted.producer_id.0.into())
                    .with_first_offset(aborted.first_offset.0)
            };
            aborted.into_iter().map(transaction).collect()
        });
        let placeholder = placeholder(records.size_bytes()).ok_or(ResponseError::MessageTooLarge)?;
        Ok((response.with_records(Some(placeholder)).with_aborted_transactions(aborted), records))
    }

    /// Whether the leader's replication quota is exhausted (KIP-73), and producers do not wait for the follower. The
    /// partition still needs its response: Kafka's followers discard a full fetch that omits one.
    fn is_throttled(&self, replicas: &ReplicaManager, partition: &Partition) -> bool {
        let Reader::Follower(follower) = self.reader else { return false };
        partition.throttled().as_leader()
            && replicas.throttles().leader.closed_until(Instant::now()).is_some()
            && partition.leading(|leader| leader.waits_for(follower.id)) != Some(true)
    }

    /// Like [`find`](Self::find), but reads less while the memory for responses is short, or nothing if the response
    /// has records already.
    async fn find_within_memory(
        &self,
        partition: &Partition,
        offsets: Range<Offset>,
        mut bytes_max: usize,
        is_first: bool,
    ) -> Result<Option<(StoredRecords, Vec<storage::AbortedTransaction>)>, ResponseError> {
        let wanted_bytes = bytes_max.min(StoredRecords::COPIED_BYTES_MAX);
        let granted_bytes = self.memory.reserve(wanted_bytes);
        let is_short = granted_bytes < wanted_bytes;
        if is_short {
            bytes_max = bytes_max.min(granted_bytes.max(ReadMemory::FIRST_READ_BYTES));
        }
        let found = if is_short && granted_bytes < bytes_max && !is_first {
            Ok(Some((StoredRecords::default(), Vec::new())))
        } else {
            self.find(partition, offsets, bytes_max, is_first).await
        };
        let used_bytes = match &found {
            Ok(Some((records @ StoredRecords::Read(_), _))) => records.size_bytes(),
            _ => 0,
        };
        self.memory.settle(granted_bytes, used_bytes);
        found
    }

    /// Reads the records in `offsets` and their aborted transactions. Returns `None` if a slow disk or remote
    /// storage would delay the fetch's other partitions; the next fetch tries again.
    async fn find(
        &self,
        partition: &Partition,
        offsets: Range<Offset>,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<Option<(StoredRecords, Vec<storage::AbortedTransaction>)>, ResponseError> {
        let log = partition.log();
        let upto = offsets.end;
        let from = match partition.locate(offsets.start, bytes_max)? {
            None => return Ok(None),
            Some(Source::Local(from)) => from,
            Some(Source::Remote(remote)) if at_least_one || remote.batches.len() <= bytes_max => {
                return Ok(Some((StoredRecords::Read(vec![remote.batches]), remote.aborted)));
            }
            Some(Source::Remote(_)) => return Ok(Some(Default::default())),
        };
        let read = async {
            match self.reader {
                Reader::Committed => log.find_decided(from, bytes_max, upto, at_least_one).await,
                _ => Ok((log.find(from, bytes_max, upto, at_least_one).await?, Vec::new())),
            }
        };
        let read = log.unless_reads_blocked(read).await.filter(|_| !partition.is_offloaded(from));
        read.transpose().map_err(|error| match error {
            // Return CORRUPT_MESSAGE, so that a replica repairing its log can tell damaged records from an
            // unavailable peer.
            PartitionError::Read(ReadError::Damaged(_)) if self.reader == Reader::Debugging => {
                ResponseError::CorruptMessage
            }
            error => error.response_error(),
        })
    }
}

/// The request's current leader epoch. Any negative value means none.
pub(super) fn known_epoch(requested: &FetchPartition) -> LeaderEpoch {
    LeaderEpoch(requested.current_leader_epoch).max(LeaderEpoch::NONE)
}

pub(super) fn refused(error: ResponseError) -> (PartitionData, StoredRecords) {
    // As in Kafka, `aborted_transactions` is empty for an unknown partition, and null for other errors.
    let is_unknown = matches!(error, ResponseError::UnknownTopicOrPartition | ResponseError::UnknownTopicId);
    let response = PartitionData::default()
        .with_aborted_transactions(is_unknown.then(Vec::new))
        .with_error_code(error.code())
        .with_high_watermark(-1)
        .with_last_stable_offset(-1)
        .with_log_start_offset(-1);
    (response, StoredRecords::default())
}

/// The diverging epoch, if the reader's log does not match this one at its fetch offset (KIP-595).
pub(super) fn diverging(
    partition: &Partition,
    requested: &FetchPartition,
) -> Result<Option<EpochEndOffset>, ResponseError> {
    if requested.last_fetched_epoch < 0 {
        return Ok(None);
    }
    let last = LeaderEpoch(requested.last_fetched_epoch);
    let log = partition.log();
    let (epoch, end) = match log.end_offset_for_epoch(last) {
        Some(found) => found,
        // The reader's last fetched epoch is newer than any in this log, so use the latest epoch and the log end.
        None if log.latest_epoch().is_none_or(|latest| latest < last) => {
            (log.latest_epoch().unwrap_or_default(), log.end_offset())
        }
        None => return Err(ResponseError::OffsetOutOfRange),
    };
    if partition.may_have_lost(last, (epoch, end)) {
        return Err(ResponseError::KafkaStorageError);
    }
    let diverges = epoch < last || end < Offset(requested.fetch_offset);
    Ok(diverges.then(|| EpochEndOffset::default().with_epoch(epoch.0).with_end_offset(end.0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_are_concurrent_only_while_their_limits_fit_into_the_response() {
        let counts =
            [0, 19, 20, 39, 1000].map(|room_bytes| concurrent_reads([10; 20].into_iter(), room_bytes));
        assert_eq!(counts, [1, 1, 2, 3, CONCURRENT_READS_MAX]);
        assert_eq!(concurrent_reads([10, 100, 10].into_iter(), 50), 1);
    }
}
