//! ReadShareGroupStateSummary: the start offsets and epochs of share partitions.

use std::sync::Arc;

use coordinator::share::{ShareState, ShareStates};
use wire::ids::{Offset, TopicId};
use wire::messages::{
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, StateSummary, StateSummaryTopic,
};
use wire::records::share_state::SharePartitionKey;

use super::{check_partition, is_empty, key};
use crate::api::broker::Broker;
use crate::api::broker::group::await_write;
use crate::join::join_all;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    ReadShareGroupStateSummaryRequest(request): ReadShareGroupStateSummaryRequest,
) -> ReadShareGroupStateSummaryResponse {
    if is_empty(&request.group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return ReadShareGroupStateSummaryResponse::default();
    }
    let group_id = &request.group_id;
    let topics = request.topics.iter().map(|topic| async move {
        let partitions = topic
            .partitions
            .iter()
            .map(|requested| read(broker, key(group_id, topic.topic_id, requested.partition)));
        StateSummaryTopic { topic_id: TopicId(topic.topic_id), partitions: join_all(partitions).await }
    });
    ReadShareGroupStateSummaryResponse { results: join_all(topics).await }
}

async fn read(broker: &Broker, key: SharePartitionKey) -> StateSummary {
    let found = async {
        check_partition(broker, &key)?;
        let describe = |states: &mut ShareStates, reply, now| states.describe(key.clone(), reply, now);
        await_write(broker, broker.coordinators.ask_share_states(&key, describe)).await
    };
    let found = match found.await {
        Ok(state) => state.as_ref().map(summary).unwrap_or_default(),
        Err(error) => {
            StateSummary { error_code: error.code(), start_offset: Offset(0), ..StateSummary::default() }
        }
    };
    StateSummary { partition: key.partition, ..found }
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
