//! ListOffsets: looks up a partition's start, its end, or the offset of a timestamp.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use metadata::controller::duplicates;
use uuid::Uuid;
use wire::ids::{BrokerId, LeaderEpoch, Offset, TopicName};
use wire::messages::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};

use crate::api::broker::Broker;
use crate::config::is_tiered;
use crate::network::RequestContext;

/// The high watermark, or the last stable offset for `read_committed`.
const LATEST: i64 = -1;
/// The first offset that can be read.
const EARLIEST: i64 = -2;
/// The record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
/// The local log start offset (KIP-405). Without tiered storage it equals the log start offset.
const EARLIEST_LOCAL: i64 = -4;
/// The last offset in tiered storage (KIP-1005).
const LATEST_TIERED: i64 = -5;
/// The first offset that is not in tiered storage yet (KIP-1023).
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The replica id that debugging clients send. With this id, a follower answers the request as well as the leader.
const ANY_REPLICA: BrokerId = BrokerId(-2);

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let named = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|requested| (&topic.name, requested.partition_index)));
    let repeated = duplicates(named);

    let mut answered = HashSet::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let key = (&topic.name, requested.partition_index);
            let found = match requested.timestamp {
                _ if repeated.contains(&key) && !answered.insert(key) => continue,
                _ if repeated.contains(&key) => Err(ResponseError::InvalidRequest),
                timestamp if context.api_version < first_version(timestamp) => {
                    Err(ResponseError::UnsupportedVersion)
                }
                _ => find(broker, &request, &topic.name, requested).await,
            };
            let response = ListOffsetsPartitionResponse {
                partition_index: requested.partition_index,
                ..ListOffsetsPartitionResponse::default()
            };
            partitions.push(match found {
                Ok((timestamp, offset, leader_epoch)) => {
                    ListOffsetsPartitionResponse { timestamp, offset, leader_epoch, ..response }
                }
                Err(error) => {
                    // Use LEADER_NOT_AVAILABLE before version 5, which introduced OFFSET_NOT_AVAILABLE.
                    let error = match error {
                        ResponseError::OffsetNotAvailable if context.api_version < 5 => {
                            ResponseError::LeaderNotAvailable
                        }
                        error => error,
                    };
                    ListOffsetsPartitionResponse { error_code: error.code(), ..response }
                }
            });
        }
        if !partitions.is_empty() {
            topics.push(ListOffsetsTopicResponse { name: topic.name.clone(), partitions });
        }
    }

    ListOffsetsResponse { topics, ..ListOffsetsResponse::default() }
}

/// The request version that introduced a timestamp with a special meaning.
fn first_version(timestamp: i64) -> i16 {
    match timestamp {
        EARLIEST.. => 1,
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        _ => i16::MAX,
    }
}

async fn find(
    broker: &Broker,
    request: &ListOffsetsRequest,
    topic: &TopicName,
    requested: &ListOffsetsPartition,
) -> Result<(i64, Offset, LeaderEpoch), ResponseError> {
    let consumer = request.replica_id == BrokerId::NONE;
    let committed = request.isolation_level == 1;
    let partition = broker.replicas.find(topic.as_str(), Uuid::nil(), requested.partition_index);
    let partition = partition.map_err(|error| error.response_error())?;
    let checked = partition.check_epoch(requested.current_leader_epoch, request.replica_id != ANY_REPLICA);
    checked.map_err(|error| error.response_error())?;

    let log = partition.log();
    let reached = partition.reached();
    let end = match (consumer, committed) {
        (false, _) => reached.end,
        (true, false) => reached.high_watermark,
        (true, true) => reached.last_stable,
    };
    // Withhold the latest offset from consumers until a new leader's high watermark has caught up, so that the
    // offset never appears to go backwards (KIP-207).
    let end_is_known = !consumer || partition.knows_committed();

    let at = |offset: Offset| (-1, offset, log.epoch_at(offset).unwrap_or(LeaderEpoch::NONE));
    let nothing = (-1, Offset(-1), LeaderEpoch::NONE);
    let timeout = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
    let found = match requested.timestamp {
        LATEST if !end_is_known => return Err(ResponseError::OffsetNotAvailable),
        LATEST => return Ok((-1, end, log.latest_epoch().unwrap_or(LeaderEpoch::NONE))),
        EARLIEST => return Ok(at(log.start_offset())),
        EARLIEST_LOCAL => return Ok(at(log.local_start_offset())),
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD if !is_tiered(&broker.image(), topic) => return Ok(nothing),
        LATEST_TIERED => {
            let copied_end = partition.copied_end().filter(|end| *end > log.start_offset());
            return Ok(copied_end.map_or(nothing, |end| at(end.plus(-1))));
        }
        EARLIEST_PENDING_UPLOAD => {
            let unlisted = Some(log.start_offset()).filter(|start| *start == log.local_start_offset());
            return Ok(partition.copied_end().or(unlisted).map_or(nothing, at));
        }
        MAX_TIMESTAMP => partition.max_timestamp(timeout).await?,
        timestamp_ms => partition.offset_for_timestamp(timestamp_ms, timeout).await?,
    };

    match found {
        Some(found) if found.offset < end => {
            // Fall back to the batch's own leader epoch, because the record may precede the leader epoch cache's
            // first entry.
            let epoch = log.epoch_at(found.offset).unwrap_or(found.leader_epoch);
            Ok((found.timestamp_ms, found.offset, epoch))
        }
        Some(_) if !end_is_known => Err(ResponseError::OffsetNotAvailable),
        _ => Ok(nothing),
    }
}
