//! FindCoordinator: the coordinator of a group, a transactional id or a share partition.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::MetadataImage;
use security::acl::Operation::{ClusterAction, Describe};
use security::acl::Resource;

use crate::api::broker::Broker;
use crate::api::broker::topic_creation::create_missing;
use crate::api::policy::Access;
use crate::coordinators::internal_topics::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::network::RequestContext;

/// The key types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE_PARTITION: i8 = 2;

/// The first version with several keys in one request.
const BATCHED: i16 = 4;
/// The first version with share partition keys.
const WITH_SHARE_PARTITIONS: i16 = 6;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let access = broker.authorization.access(context);
    let topic_of = |key: &str| topic_of(&access, context.api_version, request.key_type, key);
    let keys = if context.api_version >= BATCHED { request.coordinator_keys } else { vec![request.key] };
    let topics = Vec::from_iter(keys.iter().map(|key| topic_of(key)));
    // Internal topics are created on first use.
    if let Some(topic) = topics.iter().find_map(|topic| topic.ok())
        && broker.image().topic(topic).is_none()
    {
        create_missing(broker, vec![topic.to_owned()]).await;
    }

    let image = broker.image();
    let answer = |(key, topic): (StrBytes, Result<&str, ResponseError>)| {
        topic.and_then(|topic| locate(&image, context, topic, &key)).unwrap_or_else(refused).with_key(key)
    };
    let mut found = Vec::from_iter(keys.into_iter().zip(topics).map(answer));
    if context.api_version >= BATCHED {
        return FindCoordinatorResponse::default().with_coordinators(found);
    }
    let found = found.remove(0);
    FindCoordinatorResponse::default()
        .with_error_code(found.error_code)
        .with_error_message(found.error_message)
        .with_node_id(found.node_id)
        .with_host(found.host)
        .with_port(found.port)
}

/// Authorizes a coordinator lookup, and returns the internal topic for the key type, such as `__consumer_offsets`.
fn topic_of(access: &Access, version: i16, kind: i8, key: &str) -> Result<&'static str, ResponseError> {
    match kind {
        GROUP => access.check(Describe, Resource::group(key)).map(|()| OFFSETS_TOPIC),
        TRANSACTION => access.check(Describe, Resource::transactional_id(key)).map(|()| TRANSACTIONS_TOPIC),
        SHARE_PARTITION if version >= WITH_SHARE_PARTITIONS => {
            access.check(ClusterAction, Resource::CLUSTER)?;
            is_share_partition(key).then_some(SHARE_STATE_TOPIC).ok_or(ResponseError::InvalidRequest)
        }
        _ => Err(ResponseError::InvalidRequest),
    }
}

fn refused(error: ResponseError) -> Coordinator {
    Coordinator::default()
        .with_error_code(error.code())
        .with_error_message(Some(StrBytes::from_string(error.to_string())))
        .with_node_id((-1).into())
        .with_port(-1)
}

/// Whether the key is `group:topic-id:partition`. The group id can have colons itself.
fn is_share_partition(key: &str) -> bool {
    let mut parts = key.rsplitn(3, ':');
    parts.next().is_some_and(|partition| partition.parse::<i32>().is_ok())
        && parts.next().is_some_and(|topic_id| wire::ids::uuid_from_str(topic_id).is_ok())
        && parts.next().is_some_and(|group_id| !group_id.trim().is_empty())
}

/// Finds the leader of the key's partition.
fn locate(
    image: &MetadataImage,
    context: &RequestContext,
    topic: &str,
    key: &str,
) -> Result<Coordinator, ResponseError> {
    let located = image.topic(topic).and_then(|topic| {
        let partition = coordinator::partition_of(key, i32::try_from(topic.partitions.len()).ok()?);
        let leader = topic.partitions.get(&partition)?.leader?;
        let endpoint = image.endpoint(leader, &context.listener)?;
        let host = StrBytes::from_string(endpoint.host.clone());
        Some(
            Coordinator::default()
                .with_node_id(leader.0.into())
                .with_host(host)
                .with_port(endpoint.port.into()),
        )
    });
    located.ok_or(ResponseError::CoordinatorNotAvailable)
}
