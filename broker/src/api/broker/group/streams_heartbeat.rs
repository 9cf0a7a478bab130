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

use super::{await_write, client, require_streams_groups};
use crate::api::broker::Broker;
use crate::api::broker::forward::create_topics_for;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let StreamsHeartbeatResult { mut response, missing_topics } =
        heartbeat(broker, context, request).await.unwrap_or_else(Into::into);
    let problem = create_if_allowed(broker, context, missing_topics);
    let mut status = response.status.iter_mut().flatten();
    if let Some(status) =
        status.find(|status| status.status_code == StreamsStatus::MissingInternalTopics as i8)
        && let Some(problem) = problem
    {
        status.status_detail = format!("{}; {problem}.", status.status_detail).into();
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
    let group_id = request.group_id.clone();
    let version = context.api_version;
    let client = client(context);
    let step = |groups: &mut Groups, reply, now| {
        groups.streams_heartbeat(StreamsHeartbeat { request, version, client, reply }, now);
    };
    Ok(await_write(broker, broker.coordinators.ask_groups(&group_id, step)).await?)
}

/// Starts creating a streams group's internal topics, but only if the client is authorized to create all of them.
/// Returns the reason why they are still missing, if known.
fn create_if_allowed(broker: &Broker, context: &RequestContext, topics: Vec<TopicInfo>) -> Option<String> {
    let access = broker.authorization.access(context);
    let denied: Vec<_> = topics
        .iter()
        .filter(|topic| !access.may_create(&topic.name))
        .map(|topic| topic.name.to_string())
        .collect();
    if !denied.is_empty() {
        return Some(format!("Unauthorized to CREATE on topics {}", denied.join(", ")));
    }
    let failures = create(broker, context, topics);
    (!failures.is_empty()).then(|| format!("Creation failed: {}", summarize(failures)))
}

/// Starts to create internal topics, and returns the failures of earlier attempts.
fn create(broker: &Broker, context: &RequestContext, topics: Vec<TopicInfo>) -> Vec<String> {
    // Do not create a topic that has stray logs, meaning logs on this broker's disk that the metadata does not assign
    // to it. They may hold the application's state, and a new, empty changelog would hide that the state is missing.
    let has_strays = |topic: &TopicInfo| {
        !broker.logs.strays(|stray| *stray.partition.topic.as_str() == *topic.name).is_empty()
    };
    let (blocked, topics): (Vec<_>, Vec<_>) = topics.into_iter().partition(has_strays);
    let blocked =
        blocked.iter().map(|topic| format!("{} (it has stray logs; see `plimsoll log-dirs`)", topic.name));
    let controllers = Arc::clone(&broker.controllers);
    let context = context.clone();
    let send = move |request| async move {
        create_topics_for(&controllers, &context, &request).await.map_err(|error| error.to_string())
    };
    let failed =
        broker.coordinators.topic_creator().create_by(topics.into_iter().map(creatable).collect(), send);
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
