//! ReadShareGroupStateSummary: where a share group stands in partitions.

use std::sync::Arc;

use coordinator::share::ShareState;
use wire::ids::{Offset, TopicId};
use wire::messages::{
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, StateSummary, StateSummaryTopic,
};

use super::{check_partition, is_empty, key};
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    ReadShareGroupStateSummaryRequest(request): ReadShareGroupStateSummaryRequest,
) -> ReadShareGroupStateSummaryResponse {
    if is_empty(&request.group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return ReadShareGroupStateSummaryResponse::default();
    }
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|asked| {
            let key = key(&request.group_id, topic.topic_id, asked.partition);
            let found = broker
                .coordinators
                .with_share_states(&key, |states| states.get(&key).map(summary).unwrap_or_default());
            let found = check_partition(broker, &key).and(found).unwrap_or_else(|error| StateSummary {
                error_code: error.code(),
                start_offset: Offset(0),
                ..StateSummary::default()
            });
            StateSummary { partition: asked.partition, ..found }
        });
        StateSummaryTopic { topic_id: TopicId(topic.topic_id), partitions: partitions.collect() }
    });
    ReadShareGroupStateSummaryResponse { results: topics.collect() }
}

fn summary(state: &ShareState) -> StateSummary {
    StateSummary {
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch,
        start_offset: state.start,
        delivery_complete_count: state.complete_count,
        ..StateSummary::default()
    }
}
