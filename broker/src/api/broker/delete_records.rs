//! `DeleteRecords`: advances a partition's log start offset. The response waits until the in-sync followers have
//! advanced theirs, so that the deleted records cannot reappear after a leader change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_request::DeleteRecordsPartition;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse, TopicName};
use tokio::time::Instant;
use uuid::Uuid;
use wire::ids::{LeaderEpoch, Offset};

use crate::api::broker::Broker;
use crate::join::join_all;
use crate::network::RequestContext;

/// The offset that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;
/// The interval between checks of the followers' log start offsets.
const PAUSE: Duration = Duration::from_millis(20);

/// Handles `DeleteRecords`. As in Kafka, later requests on the connection wait for the response, so that a pipelined
/// `ListOffsets` sees the deletion.
pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or_default());
    let deadline = Instant::now() + timeout;

    let topics =
        last_offsets(request).into_iter().map(|(name, offsets)| delete_from(broker, name, offsets, deadline));
    let topics = join_all(topics).await;
    save_start_offsets(broker, &topics).await;
    DeleteRecordsResponse::default().with_topics(topics)
}

/// Makes the deletions survive a crash, with one write for each directory.
async fn save_start_offsets(broker: &Broker, topics: &[DeleteRecordsTopicResult]) {
    let mut by_directory = BTreeMap::new();
    for topic in topics {
        for result in topic.partitions.iter().filter(|result| result.error_code == 0) {
            if let Ok(partition) = broker.replicas.find(&topic.name, Uuid::nil(), result.partition_index) {
                by_directory.insert(partition.log().directory().0, partition);
            }
        }
    }
    for partition in by_directory.into_values() {
        broker.logs.save_start_offsets(partition.log()).await;
    }
}

/// Groups the requested offsets by topic and partition. As in Kafka, if a partition is listed more than once, its
/// last entry wins.
fn last_offsets(request: DeleteRecordsRequest) -> BTreeMap<TopicName, BTreeMap<i32, DeleteRecordsPartition>> {
    let mut topics: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for topic in request.topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
        let partitions = topic.partitions.into_iter().map(|requested| (requested.partition_index, requested));
        topics.entry(topic.name).or_default().extend(partitions);
    }
    topics
}

async fn delete_from(
    broker: &Broker,
    name: TopicName,
    offsets: BTreeMap<i32, DeleteRecordsPartition>,
    deadline: Instant,
) -> DeleteRecordsTopicResult {
    let partitions = offsets.values().map(async |requested| {
        let result = DeleteRecordsPartitionResult::default().with_partition_index(requested.partition_index);
        match delete(broker, &name, requested, deadline).await {
            Ok(start) => result.with_low_watermark(start.0),
            Err(error) => result.with_low_watermark(-1).with_error_code(error.code()),
        }
    });
    let partitions = join_all(partitions).await;
    DeleteRecordsTopicResult::default().with_name(name).with_partitions(partitions)
}

async fn delete(
    broker: &Broker,
    topic: &str,
    requested: &DeleteRecordsPartition,
    deadline: Instant,
) -> Result<Offset, ResponseError> {
    let partition = broker.replicas.find(topic, Uuid::nil(), requested.partition_index);
    let partition = partition.map_err(|error| error.response_error())?;
    if super::topics::is_internal(topic) {
        return Err(ResponseError::InvalidTopicException);
    }
    partition.check_epoch(LeaderEpoch::NONE, true).map_err(|error| error.response_error())?;
    if is_only_compacted(broker, topic) {
        return Err(ResponseError::PolicyViolation);
    }
    let log = partition.log();
    let committed = log.high_watermark();
    let start = match requested.offset {
        HIGH_WATERMARK => committed,
        offset if (0..=committed.0).contains(&offset) => Offset(offset),
        // The offset is above the high watermark, but this leader is new and its high watermark has not caught up, so
        // the offset may in fact be committed. Return a retriable error instead of OFFSET_OUT_OF_RANGE.
        offset if (0..=log.end_offset().0).contains(&offset) && !partition.knows_committed() => {
            return Err(ResponseError::LeaderNotAvailable);
        }
        _ => return Err(ResponseError::OffsetOutOfRange),
    };
    if start > log.start_offset() {
        partition.set_start_offset(start).await.map_err(|error| error.response_error())?;
    }
    while !partition
        .leading(|leader| leader.is_followed_from(start))
        .ok_or(ResponseError::NotLeaderOrFollower)?
    {
        if Instant::now() >= deadline {
            return Err(ResponseError::RequestTimedOut);
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(log.start_offset())
}

fn is_only_compacted(broker: &Broker, topic: &str) -> bool {
    let (config, _) = broker.replicas.topic_config(topic, &broker.image());
    config.compact && !config.delete
}
