//! ReadShareGroupState: a partition leader loads the state of share partitions.

use std::sync::Arc;

use coordinator::share::ShareState;
use kafka_protocol::messages::read_share_group_state_response::{
    PartitionResult, ReadStateResult, StateBatch,
};
use kafka_protocol::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};
use wire::ids::LeaderEpoch;

use super::{check_numbers, is_empty, key};
use crate::api::broker::Broker;
use crate::api::broker::group::limit_repeats;
use crate::coordinators::WRITE_TOKEN_TAG;
use crate::join::join_all;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    mut request: ReadShareGroupStateRequest,
) -> ReadShareGroupStateResponse {
    let group_id = &request.group_id;
    if is_empty(group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return ReadShareGroupStateResponse::default();
    }
    let mut passes = limit_repeats();
    for topic in &mut request.topics {
        topic.partitions.retain(|requested| passes(&(topic.topic_id, requested.partition)));
    }
    let wants_token = request.unknown_tagged_fields.contains_key(&WRITE_TOKEN_TAG);
    let topics = request.topics.iter().map(async |topic| {
        let partitions = topic.partitions.iter().map(async |requested| {
            let key = key(group_id, topic.topic_id, requested.partition);
            let leader_epoch = LeaderEpoch(requested.leader_epoch);
            let read = async {
                check_numbers(&[requested.leader_epoch])?;
                broker
                    .coordinators
                    .ask_share_states(&key, |states, reply, now| {
                        states.read(key.clone(), leader_epoch, reply, now);
                    })
                    .await
            };
            let result = PartitionResult::default().with_partition(requested.partition);
            match read.await.flatten() {
                Ok(state) if wants_token => with_state(result, &state).with_state_epoch(state.write_token()),
                Ok(state) => with_state(result, &state),
                Err(error) => result.with_error_code(error.code()),
            }
        });
        let partitions = join_all(partitions).await;
        ReadStateResult::default().with_topic_id(topic.topic_id).with_partitions(partitions)
    });
    ReadShareGroupStateResponse::default().with_results(join_all(topics).await)
}

fn with_state(result: PartitionResult, state: &ShareState) -> PartitionResult {
    let batches = state.batches().into_iter().map(|batch| {
        StateBatch::default()
            .with_first_offset(batch.first_offset.0)
            .with_last_offset(batch.last_offset.0)
            .with_delivery_state(batch.delivery_state)
            .with_delivery_count(batch.delivery_count)
    });
    result
        .with_state_epoch(state.state_epoch)
        .with_start_offset(state.start.0)
        .with_state_batches(batches.collect())
}
