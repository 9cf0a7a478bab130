//! Asks a leader for its offsets, where no Fetch response has them: after an error, in the gaps of a compacted log, or
//! for a replica that does not fetch.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest, TopicName};
use metadata::controller::LogEnd;
use wire::client::{CallError, Client, ConnectError};
use wire::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// An offset of the leader's log, with the ListOffsets timestamp that stands for it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Listed {
    HighWatermark = -1,
    Start = -2,
    LocalStart = -4,
}

/// Asks where the leader's records of one epoch end.
#[derive(Clone, Copy, Debug)]
pub(super) struct EpochQuery<'a> {
    pub(super) partition: &'a TopicPartition,
    pub(super) current_epoch: LeaderEpoch,
    pub(super) epoch: LeaderEpoch,
}

/// What a leader has said about a replica's log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Comparison {
    pub(super) leader: BrokerId,
    /// The replica's latest epoch and log end offset when it asked.
    pub(super) position: LogEnd,
    /// The leader's end of that epoch, or of its last epoch before it.
    pub(super) leader_end: LogEnd,
    /// The leader's high watermark, which a new leader may not know yet.
    pub(super) committed: Option<Offset>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum QueryError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the leader did not answer")]
    NoAnswer,
    #[error("the leader refused: {0}")]
    Refused(ResponseError),
}

/// Queries one partition on its leader. `None` means that a request has failed.
#[derive(Debug)]
pub(super) struct LeaderOffsets {
    pub(super) client: Arc<Client>,
    pub(super) partition: TopicPartition,
    /// The follower's current leader epoch.
    pub(super) epoch: LeaderEpoch,
}

impl LeaderOffsets {
    pub(super) async fn start(&self) -> Option<Offset> {
        self.list(Listed::Start).await
    }

    pub(super) async fn local_start(&self) -> Option<Offset> {
        self.list(Listed::LocalStart).await
    }

    /// Compares the leader's end offset of `epoch` with `end`. An epoch that its log lacks is `Less`.
    pub(super) async fn compare_end(&self, epoch: LeaderEpoch, end: Offset) -> Option<Ordering> {
        let found = self.end_of(epoch).await.ok()?;
        Some(if found.epoch == epoch { found.offset.cmp(&end) } else { Ordering::Less })
    }

    /// The end of `epoch`, or of the leader's last epoch before it.
    pub(super) async fn end_of(&self, epoch: LeaderEpoch) -> Result<LogEnd, QueryError> {
        let query = EpochQuery { partition: &self.partition, current_epoch: self.epoch, epoch };
        let answers = tokio::time::timeout(RESPONSE_TIMEOUT, epoch_answers(&self.client, &[query])).await;
        let answer = answers.map_err(|_| QueryError::NoAnswer)??.remove(&self.partition);
        answer.ok_or(QueryError::NoAnswer)?.map_err(QueryError::Refused)
    }

    async fn list(&self, listed: Listed) -> Option<Offset> {
        let partitions = [(&self.partition, self.epoch)];
        let offsets = tokio::time::timeout(RESPONSE_TIMEOUT, list_offsets(&self.client, listed, &partitions));
        offsets.await.ok()?.ok()?.remove(&self.partition)
    }
}

/// Lists an offset of `partitions`, which come with their current leader epochs. The result omits those that the
/// leader refuses.
pub(super) async fn list_offsets(
    leader: &Client,
    listed: Listed,
    partitions: &[(&TopicPartition, LeaderEpoch)],
) -> Result<BTreeMap<TopicPartition, Offset>, CallError> {
    if partitions.is_empty() {
        return Ok(BTreeMap::new());
    }
    let requested = partitions.iter().map(|(name, current_epoch)| {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(name.partition)
            .with_current_leader_epoch(current_epoch.0)
            .with_timestamp(listed as i64);
        (*name, partition)
    });
    let topics = by_topic(requested)
        .map(|(name, partitions)| ListOffsetsTopic::default().with_name(name).with_partitions(partitions));
    // With a replica id, the latest offset would be the log end offset.
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId::NONE.0.into()).with_topics(topics.collect());

    let mut offsets = BTreeMap::new();
    for topic in leader.call(request).await?.topics {
        for found in topic.partitions.iter().filter(|found| found.error_code == 0) {
            offsets.insert(
                TopicPartition::new(topic.name.as_str(), found.partition_index),
                Offset(found.offset),
            );
        }
    }
    Ok(offsets)
}

/// Finds the end of each queried epoch, or of the leader's last epoch before it. The result omits the partitions that
/// the leader refuses.
pub(super) async fn epoch_ends(
    leader: &Client,
    queries: &[EpochQuery<'_>],
) -> Result<BTreeMap<TopicPartition, LogEnd>, CallError> {
    let answers = epoch_answers(leader, queries).await?;
    Ok(answers.into_iter().filter_map(|(name, answer)| Some((name, answer.ok()?))).collect())
}

async fn epoch_answers(
    leader: &Client,
    queries: &[EpochQuery<'_>],
) -> Result<BTreeMap<TopicPartition, Result<LogEnd, ResponseError>>, CallError> {
    if queries.is_empty() {
        return Ok(BTreeMap::new());
    }
    let requested = queries.iter().map(|query| {
        let partition = OffsetForLeaderPartition::default()
            .with_partition(query.partition.partition)
            .with_current_leader_epoch(query.current_epoch.0)
            .with_leader_epoch(query.epoch.0);
        (query.partition, partition)
    });
    let topics = by_topic(requested).map(|(name, partitions)| {
        OffsetForLeaderTopic::default().with_topic(name).with_partitions(partitions)
    });
    let request = OffsetForLeaderEpochRequest::default().with_topics(topics.collect());

    let mut answers = BTreeMap::new();
    for topic in leader.call(request).await?.topics {
        for found in &topic.partitions {
            let end = LogEnd { epoch: LeaderEpoch(found.leader_epoch), offset: Offset(found.end_offset) };
            let answer = ResponseError::try_from_code(found.error_code).map_or(Ok(end), Err);
            answers.insert(TopicPartition::new(topic.topic.as_str(), found.partition), answer);
        }
    }
    Ok(answers)
}

fn by_topic<'a, T>(
    partitions: impl Iterator<Item = (&'a TopicPartition, T)>,
) -> impl Iterator<Item = (TopicName, Vec<T>)> {
    let mut topics = BTreeMap::<&str, Vec<T>>::new();
    for (name, partition) in partitions {
        topics.entry(name.topic.as_str()).or_default().push(partition);
    }
    topics.into_iter().map(|(name, partitions)| (TopicName(name.to_owned().into()), partitions))
}
