//! OffsetForLeaderEpoch: the end offset of a leader epoch, with which a client detects truncation (KIP-320).

use std::sync::Arc;

use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use uuid::Uuid;
use wire::ids::{LeaderEpoch, Offset};

use crate::api::broker::Broker;
use crate::network::RequestContext;
use crate::replica::ReplicaError;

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
                Err(error) => response.with_error_code(error.response_error().code()),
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
) -> Result<(LeaderEpoch, Offset), ReplicaError> {
    let partition = broker.replicas.find(topic, Uuid::nil(), requested.partition)?;
    partition.check_epoch(LeaderEpoch(requested.current_leader_epoch), true)?;
    let epoch = Some(LeaderEpoch(requested.leader_epoch)).filter(|epoch| *epoch != LeaderEpoch::NONE);
    let found = epoch.and_then(|epoch| partition.log().end_offset_for_epoch(epoch));
    Ok(found.unwrap_or((LeaderEpoch::NONE, Offset(-1))))
}
