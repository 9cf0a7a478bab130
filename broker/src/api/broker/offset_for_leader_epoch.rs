//! OffsetForLeaderEpoch: the end offset of a leader epoch, with which a client detects truncation (KIP-320).

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use uuid::Uuid;
use wire::ids::{LeaderEpoch, Offset};

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let respond = |requested: &OffsetForLeaderPartition| {
            let response = EpochEndOffset::default().with_partition(requested.partition);
            match end(broker, &topic.topic.0, requested) {
                Ok((epoch, end)) => response.with_leader_epoch(epoch.0).with_end_offset(end.0),
                Err(error) => response.with_error_code(error.code()),
            }
        };
        let partitions = topic.partitions.iter().map(respond).collect();
        OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(partitions)
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}

fn end(
    broker: &Broker,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> Result<(LeaderEpoch, Offset), ResponseError> {
    let partition = broker.replicas.find(topic, Uuid::nil(), requested.partition);
    let partition = partition.map_err(|error| error.response_error())?;
    let checked = partition.check_epoch(LeaderEpoch(requested.current_leader_epoch), true);
    checked.map_err(|error| error.response_error())?;

    let epoch = LeaderEpoch(requested.leader_epoch);
    match partition.log().end_offset_for_epoch(epoch) {
        Some(found) if partition.may_have_lost(epoch, found) => Err(ResponseError::KafkaStorageError),
        Some(found) if epoch != LeaderEpoch::NONE => Ok(found),
        _ => Ok((LeaderEpoch::NONE, Offset(-1))),
    }
}
