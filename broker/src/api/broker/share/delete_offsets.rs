//! DeleteShareGroupOffsets: a share group without members forgets what it has read of topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use wire::ids::TopicId;

use crate::api::broker::Broker;
use crate::network::RequestContext;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    _context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let (image, group_id) = (broker.image(), &request.group_id);
    let id = |name: &str| image.topic(name).map(|topic| topic.id);
    let topics: BTreeSet<TopicId> = request.topics.iter().filter_map(|topic| id(&topic.topic_name)).collect();
    let step = |groups: &mut coordinator::group::Groups, reply, now| {
        groups.forget_shared(group_id, topics, reply, now);
    };
    if let Err(error) = broker.coordinators.ask_groups(group_id, step).await.flatten() {
        return DeleteShareGroupOffsetsResponse::default().with_error_code(error.code());
    }
    let responses = request.topics.iter().map(|topic| {
        let id = id(&topic.topic_name);
        let error_code = if id.is_some() { 0 } else { ResponseError::UnknownTopicOrPartition.code() };
        DeleteShareGroupOffsetsResponseTopic::default()
            .with_topic_name(topic.topic_name.clone())
            .with_topic_id(id.unwrap_or_default().0)
            .with_error_code(error_code)
    });
    DeleteShareGroupOffsetsResponse::default().with_responses(responses.collect())
}
