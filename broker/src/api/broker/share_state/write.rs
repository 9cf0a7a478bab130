//! WriteShareGroupState: a partition leader persists changed delivery states.

use std::sync::Arc;

use coordinator::share::{ShareState, StateWrite};
use kafka_protocol::messages;
use kafka_protocol::messages::write_share_group_state_response::{PartitionResult, WriteStateResult};
use wire::messages::{WriteShareGroupStateRequest, WriteShareGroupStateResponse, WriteStateTopic};

use super::{check_numbers, is_empty, key};
use crate::api::broker::Broker;
use crate::api::broker::group::error_code;
use crate::join::join_all;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: WriteShareGroupStateRequest,
) -> WriteShareGroupStateResponse {
    let group_id = &request.group_id;
    if is_empty(group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return WriteShareGroupStateResponse::default();
    }
    let topics = request.topics.into_iter().map(async |WriteStateTopic { topic_id, partitions }| {
        let partitions = partitions.into_iter().map(async |requested| {
            let key = key(group_id, topic_id.0, requested.partition);
            let write = StateWrite {
                state_epoch: requested.state_epoch,
                leader_epoch: requested.leader_epoch,
                start: requested.start_offset,
                batches: requested.state_batches,
            };
            let written = async {
                let state_epoch =
                    if ShareState::is_write_token(write.state_epoch) { 0 } else { write.state_epoch };
                check_numbers(&[state_epoch, write.leader_epoch.0])?;
                broker
                    .coordinators
                    .ask_share_states(&key, |states, reply, now| {
                        states.write_with_count(
                            key.clone(),
                            write,
                            requested.delivery_complete_count,
                            reply,
                            now,
                        );
                    })
                    .await
            };
            PartitionResult::default()
                .with_partition(requested.partition)
                .with_error_code(error_code(written.await.flatten()))
        });
        WriteStateResult::default().with_topic_id(topic_id.0).with_partitions(join_all(partitions).await)
    });
    WriteShareGroupStateResponse(
        messages::WriteShareGroupStateResponse::default().with_results(join_all(topics).await),
    )
}
