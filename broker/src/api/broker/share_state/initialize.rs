//! InitializeShareGroupState: creates or resets the state of share partitions.

use std::sync::Arc;

use kafka_protocol::messages::initialize_share_group_state_response::{
    InitializeStateResult, PartitionResult,
};
use kafka_protocol::messages::{InitializeShareGroupStateRequest, InitializeShareGroupStateResponse};
use wire::ids::Offset;

use super::{check_numbers, check_partition, is_empty, key};
use crate::api::broker::Broker;
use crate::join::join_all;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: InitializeShareGroupStateRequest,
) -> InitializeShareGroupStateResponse {
    let group_id = &request.group_id;
    if is_empty(group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return InitializeShareGroupStateResponse::default();
    }
    let topics = request.topics.iter().map(async |topic| {
        let partitions = topic.partitions.iter().map(async |requested| {
            let key = key(group_id, topic.topic_id, requested.partition);
            let state_epoch = requested.state_epoch;
            let start = Offset(requested.start_offset);
            let done = async {
                check_numbers(&[state_epoch])?;
                check_partition(broker, &key)?;
                broker
                    .coordinators
                    .ask_share_states(&key, |states, reply, now| {
                        states.initialize(key.clone(), state_epoch, start, reply, now);
                    })
                    .await
            };
            let error_code = done.await.flatten().map_or_else(|error| error.code(), |()| 0);
            PartitionResult::default().with_partition(requested.partition).with_error_code(error_code)
        });
        let partitions = join_all(partitions).await;
        InitializeStateResult::default().with_topic_id(topic.topic_id).with_partitions(partitions)
    });
    InitializeShareGroupStateResponse::default().with_results(join_all(topics).await)
}
