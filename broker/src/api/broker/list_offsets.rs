//! ListOffsets: where a partition begins and ends, and where a time is in it.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use uuid::Uuid;
use wire::ids::{LeaderEpoch, Offset, TopicName};
use wire::messages::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};

use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The end, for the request's isolation level.
const LATEST: i64 = -1;
/// The first offset that can be read.
const EARLIEST: i64 = -2;
/// The record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
/// The first offset on this broker's own disks (KIP-405); without tiered storage that of the log.
const EARLIEST_LOCAL: i64 = -4;
/// The last offset in tiered storage (KIP-1005).
const LATEST_TIERED: i64 = -5;
/// The first offset that is not in tiered storage yet (KIP-1023).
const EARLIEST_PENDING_UPLOAD: i64 = -6;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let consumer = request.replica_id.0 < 0;
    let committed = request.isolation_level == 1;
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in topic.partitions {
            let response = ListOffsetsPartitionResponse {
                partition_index: asked.partition_index,
                ..ListOffsetsPartitionResponse::default()
            };
            partitions.push(match find(broker, &topic.name, &asked, consumer, committed).await {
                Ok((timestamp, offset, leader_epoch)) => {
                    ListOffsetsPartitionResponse { timestamp, offset, leader_epoch, ..response }
                }
                Err(error) => {
                    // Version 5 brought OFFSET_NOT_AVAILABLE.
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
        topics.push(ListOffsetsTopicResponse { name: topic.name, partitions });
    }
    ListOffsetsResponse { topics, ..ListOffsetsResponse::default() }
}

async fn find(
    broker: &Broker,
    topic: &TopicName,
    asked: &ListOffsetsPartition,
    consumer: bool,
    committed: bool,
) -> Result<(i64, Offset, LeaderEpoch), ResponseError> {
    let partition = broker.replicas.find(topic.as_str(), Uuid::nil(), asked.partition_index);
    let partition = partition.map_err(|error| error.response_error())?;
    let checked = partition.check_epoch(asked.current_leader_epoch, true);
    checked.map_err(|error| error.response_error())?;
    let (log, reached) = (partition.log(), partition.reached());
    let end = match (consumer, committed) {
        (false, _) => reached.end,
        (true, false) => reached.high_watermark,
        (true, true) => reached.last_stable,
    };
    // Told too early, the end would seem to have gone back, and who reads up to it would miss records
    // (KIP-207).
    let end_is_known = !consumer || partition.knows_committed();
    let at = |offset: Offset| (-1, offset, log.epoch_at(offset).unwrap_or(LeaderEpoch::NONE));
    let nothing = (-1, Offset(-1), LeaderEpoch::NONE);
    let found = match asked.timestamp {
        LATEST if !end_is_known => return Err(ResponseError::OffsetNotAvailable),
        LATEST => return Ok((-1, end, log.latest_epoch().unwrap_or(LeaderEpoch::NONE))),
        EARLIEST | EARLIEST_LOCAL | EARLIEST_PENDING_UPLOAD => return Ok(at(log.start_offset())),
        LATEST_TIERED => return Ok(nothing),
        MAX_TIMESTAMP => log.max_timestamp().await,
        timestamp_ms if timestamp_ms >= 0 => log.offset_for_timestamp(timestamp_ms).await,
        _ => return Err(ResponseError::UnsupportedVersion),
    };
    let found = found.map_err(|error| error.response_error())?;
    match found {
        Some(found) if found.offset < end => {
            let epoch = log.epoch_at(found.offset).unwrap_or(LeaderEpoch::NONE);
            Ok((found.timestamp_ms, found.offset, epoch))
        }
        Some(_) if !end_is_known => Err(ResponseError::OffsetNotAvailable),
        _ => Ok(nothing),
    }
}
