//! StreamsGroupHeartbeat: membership and task assignment in a streams group (KIP-1071).

use std::sync::Arc;

use coordinator::group::{
    Groups, StreamsError, StreamsHeartbeat, StreamsHeartbeatResult, StreamsStatus, check_streams_heartbeat,
    summarize,
};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::messages::streams::{
    KeyValue, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TopicInfo,
};

use super::{client, require_streams_groups};
use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let StreamsHeartbeatResult { mut response, missing_topics } =
        heartbeat(broker, context, request).await.unwrap_or_else(Into::into);
    let failures = create(broker, missing_topics);
    let mut status = response.status.iter_mut().flatten();
    if let Some(status) =
        status.find(|status| status.status_code == StreamsStatus::MissingInternalTopics as i8)
        && !failures.is_empty()
    {
        status.status_detail =
            format!("{}; Creation failed: {}.", status.status_detail, summarize(failures)).into();
    }
    response
}

async fn heartbeat(
    broker: &Broker,
    context: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> Result<StreamsHeartbeatResult, StreamsError> {
    require_streams_groups(broker)?;
    check_streams_heartbeat(&request)?;
    let (group_id, version, client) = (request.group_id.clone(), context.api_version, client(context));
    let step = |groups: &mut Groups, reply, now| {
        groups.streams_heartbeat(StreamsHeartbeat { request, version, client, reply }, now);
    };
    Ok(broker.coordinators.ask_groups(&group_id, step).await?)
}

/// Starts to create internal topics, and returns the failures of earlier attempts.
fn create(broker: &Broker, topics: Vec<TopicInfo>) -> Vec<String> {
    // An empty changelog in the place of stray logs would hide that state is missing.
    let has_strays = |topic: &TopicInfo| {
        !broker.logs.strays(|stray| *stray.partition.topic.as_str() == *topic.name).is_empty()
    };
    let (blocked, topics): (Vec<_>, Vec<_>) = topics.into_iter().partition(has_strays);
    let blocked =
        blocked.iter().map(|topic| format!("{} (it has stray logs; see `plimsoll log-dirs`)", topic.name));
    let failed = broker.coordinators.topic_creator().create(topics.into_iter().map(creatable).collect());
    blocked.chain(failed).collect()
}

fn creatable(topic: TopicInfo) -> CreatableTopic {
    let config =
        |KeyValue { key, value }| CreatableTopicConfig::default().with_name(key).with_value(Some(value));
    CreatableTopic::default()
        .with_name(topic.name.into())
        .with_num_partitions(topic.partitions)
        .with_replication_factor(if topic.replication_factor == 0 { -1 } else { topic.replication_factor })
        .with_configs(topic.topic_configs.into_iter().map(config).collect())
}
