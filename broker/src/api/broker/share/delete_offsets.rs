//! DeleteShareGroupOffsets: deletes an empty share group's state for some topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use coordinator::group::Groups;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;

use crate::api::broker::Broker;
use crate::api::broker::group::require_group_id;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let image = broker.image();
    let id = |name: &str| image.topic(name).map(|topic| topic.id);
    let topics = request.topics.iter().filter_map(|topic| id(&topic.topic_name)).collect();
    let deleted = match delete(broker, &request.group_id, topics).await {
        Ok(deleted) => deleted,
        Err(error) => return DeleteShareGroupOffsetsResponse::default().with_error_code(error.code()),
    };
    let responses = request.topics.iter().map(|topic| {
        let id = id(&topic.topic_name).filter(|id| deleted.contains(id));
        let error_code = if id.is_some() { 0 } else { ResponseError::UnknownTopicOrPartition.code() };
        DeleteShareGroupOffsetsResponseTopic::default()
            .with_topic_name(topic.topic_name.clone())
            .with_topic_id(id.unwrap_or_default().0)
            .with_error_code(error_code)
    });
    DeleteShareGroupOffsetsResponse::default().with_responses(responses.collect())
}

/// Deletes the share group's state for `topics`, and returns the topics that had any.
async fn delete(
    broker: &Broker,
    group_id: &StrBytes,
    topics: BTreeSet<TopicId>,
) -> Result<BTreeSet<TopicId>, ResponseError> {
    require_group_id(group_id)?;
    let known =
        broker.coordinators.with_groups(group_id, |groups, _| groups.shared_partitions(group_id))??;
    let step = |groups: &mut Groups, reply, now| groups.forget_shared(group_id, topics, reply, now);
    broker.coordinators.ask_groups(group_id, step).await??;
    Ok(known.into_iter().map(|(topic_id, _)| topic_id).collect())
}
