//! WriteShareGroupState: the leader of partitions has written down what became of records.

use std::sync::Arc;

use coordinator::share::StateWrite;
use futures::future::join_all;
use kafka_protocol::messages::write_share_group_state_request::PartitionData;
use kafka_protocol::messages::write_share_group_state_response::{PartitionResult, WriteStateResult};
use kafka_protocol::messages::{WriteShareGroupStateRequest, WriteShareGroupStateResponse};
use wire::ids::{LeaderEpoch, Offset};
use wire::records::share_state::StateBatch;

use super::key;
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: WriteShareGroupStateRequest,
) -> WriteShareGroupStateResponse {
    let group_id = &request.group_id;
    let topics = request.topics.iter().map(async |topic| {
        let partitions = topic.partitions.iter().map(async |asked| {
            let (key, write) = (key(group_id, topic.topic_id, asked.partition), write(asked));
            let written = broker.coordinators.ask_share_states(&key, |states, reply, now| {
                states.write(key.clone(), write, reply, now);
            });
            let error_code = written.await.flatten().map_or_else(|error| error.code(), |()| 0);
            PartitionResult::default().with_partition(asked.partition).with_error_code(error_code)
        });
        let partitions = join_all(partitions).await;
        WriteStateResult::default().with_topic_id(topic.topic_id).with_partitions(partitions)
    });
    WriteShareGroupStateResponse::default().with_results(join_all(topics).await)
}

fn write(asked: &PartitionData) -> StateWrite {
    let batches = asked.state_batches.iter().map(|batch| StateBatch {
        first_offset: Offset(batch.first_offset),
        last_offset: Offset(batch.last_offset),
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    });
    StateWrite {
        state_epoch: asked.state_epoch,
        leader_epoch: LeaderEpoch(asked.leader_epoch),
        start: Offset(asked.start_offset),
        batches: batches.collect(),
    }
}
