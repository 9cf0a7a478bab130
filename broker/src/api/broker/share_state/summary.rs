//! ReadShareGroupStateSummary: where a share group stands in partitions.

use std::sync::Arc;

use kafka_protocol::messages::read_share_group_state_summary_response::{
    PartitionResult, ReadStateSummaryResult,
};
use kafka_protocol::messages::{ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse};

use super::key;
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: ReadShareGroupStateSummaryRequest,
) -> ReadShareGroupStateSummaryResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|asked| {
            let key = key(&request.group_id, topic.topic_id, asked.partition);
            let state = broker.coordinators.with_share_states(&key, |states| states.get(&key).cloned());
            let result = PartitionResult::default().with_partition(asked.partition).with_start_offset(-1);
            match state {
                Ok(Some(state)) => result
                    .with_state_epoch(state.state_epoch)
                    .with_leader_epoch(state.leader_epoch.0)
                    .with_start_offset(state.start.0),
                Ok(None) => result,
                Err(error) => result.with_error_code(error.code()),
            }
        });
        ReadStateSummaryResult::default().with_topic_id(topic.topic_id).with_partitions(partitions.collect())
    });
    ReadShareGroupStateSummaryResponse::default().with_results(topics.collect())
}
