//! DeleteTopics.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use kafka_protocol::protocol::StrBytes;
use wire::ids::TopicId;
use wire::records::metadata::RemoveTopicRecord;

use super::draft::{ApiError, Draft};
use super::duplicates::distinct;
use crate::image::{ConfigResource, TopicImage};

/// Deletes topics regardless of their replicas' state. Brokers delete the logs asynchronously.
pub fn delete_topics(draft: &mut Draft<'_>, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    // Merge `topic_names` (request versions 0 to 5) with `topics` (later versions).
    let names = request.topic_names.into_iter().map(|name| DeleteTopicState::default().with_name(Some(name)));
    let requested = request.topics.into_iter().chain(names).collect();
    let requested = distinct(requested, |topic| (topic.name.clone(), topic.topic_id));

    let found = requested.into_iter().map(|(topic, is_repeated)| match find(draft, &topic, is_repeated) {
        Ok(found) => Ok((found.name.to_string(), found.id)),
        Err(refusal) => Err((topic, refusal)),
    });
    let (found, refused): (Vec<_>, Vec<_>) = found.partition(Result::is_ok);
    let refused =
        refused.into_iter().filter_map(Result::err).map(|(topic, refusal)| failure(topic, &refusal));
    let mut responses: Vec<_> = refused.collect();

    for ((name, topic_id), is_repeated) in distinct(found.into_iter().flatten().collect(), |(_, id)| *id) {
        let name = Some(StrBytes::from_string(name).into());
        let partitions = draft.image().topic_by_id(topic_id).map_or(0, |topic| topic.partitions.len());
        let allowed = if is_repeated {
            Err(invalid("the request has both the name and the id of this topic"))
        } else {
            draft.charge_mutations(partitions)
        };
        responses.push(match allowed {
            Ok(()) => {
                draft.push(RemoveTopicRecord { topic_id });
                DeletableTopicResult::default().with_name(name).with_topic_id(topic_id.0)
            }
            Err(refusal) => {
                failure(DeleteTopicState::default().with_name(name).with_topic_id(topic_id.0), &refusal)
            }
        });
    }
    DeleteTopicsResponse::default().with_responses(responses)
}

fn find<'a>(
    draft: &'a Draft<'_>,
    topic: &DeleteTopicState,
    is_repeated: bool,
) -> Result<&'a TopicImage, ApiError> {
    let allowed = draft.rules.default(&ConfigResource::Broker(None), "delete.topic.enable");
    if allowed.is_some_and(|allowed| allowed.trim().eq_ignore_ascii_case("false")) {
        return Err(ApiError::new(ResponseError::TopicDeletionDisabled, "delete.topic.enable is false"));
    }
    match (&topic.name, topic.topic_id.is_nil()) {
        _ if is_repeated => Err(ApiError::repeated_topic()),
        (Some(_), false) | (None, true) => Err(invalid("either a topic name or a topic id is expected")),
        (Some(name), true) => draft.image().topic(name).ok_or_else(|| {
            ApiError::new(
                ResponseError::UnknownTopicOrPartition,
                format!("there is no topic {}", name.as_str()),
            )
        }),
        (None, false) => draft
            .image()
            .topic_by_id(TopicId(topic.topic_id))
            .ok_or_else(|| ApiError::new(ResponseError::UnknownTopicId, "there is no topic with this id")),
    }
}

fn invalid(message: &str) -> ApiError {
    ApiError::new(ResponseError::InvalidRequest, message)
}

fn failure(topic: DeleteTopicState, refusal: &ApiError) -> DeletableTopicResult {
    DeletableTopicResult::default()
        .with_name(topic.name)
        .with_topic_id(topic.topic_id)
        .with_error_code(refusal.error.code())
        .with_error_message(refusal.text())
}
