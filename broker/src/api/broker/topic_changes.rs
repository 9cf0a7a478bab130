//! CreateTopics, CreatePartitions and DeleteTopics.
//!
//! The controller answers when a change is committed, which can be before this broker has fetched it. Many clients ask
//! for the topic's metadata next, so the broker briefly holds the response until its own metadata has the change.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest};
use kafka_protocol::protocol::Request;
use metadata::MetadataImage;
use wire::ids::TopicId;

use super::forward;
use crate::api::broker::Broker;
use crate::network::{Answer, RequestContext};

/// The longest wait. A broker may be far behind, and another client may undo a change before the broker shows it.
const WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) trait TopicChange: Request {
    /// How long the client waits for the change, or 0 if the request changes nothing.
    fn timeout_ms(&self) -> i32;

    /// Whether `image` has every change that succeeded.
    fn is_applied(&self, response: &Self::Response, image: &MetadataImage) -> bool;
}

pub(super) async fn handle<R: TopicChange>(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: R,
) -> Answer<R::Response> {
    let answer = forward::answer(broker, context, &request).await;
    // Use only half of the request's timeout, so that the client still gets the response in time.
    let limit = Duration::from_millis(u64::try_from(request.timeout_ms() / 2).unwrap_or(0)).min(WAIT_MAX);
    if let Answer::Now(response) = &answer
        && !limit.is_zero()
    {
        let mut metadata = broker.metadata.clone();
        let applied = metadata.wait_for(|metadata| request.is_applied(response, &metadata.image));
        // The change is committed, so the response is true even if the wait times out.
        let _ = tokio::time::timeout(limit, applied).await;
    }
    answer
}

impl TopicChange for CreateTopicsRequest {
    fn timeout_ms(&self) -> i32 {
        if self.validate_only { 0 } else { self.timeout_ms }
    }

    fn is_applied(&self, response: &Self::Response, image: &MetadataImage) -> bool {
        let mut created = response.topics.iter().filter(|topic| topic.error_code == 0);
        created.all(|topic| image.topic(&topic.name).is_some())
    }
}

impl TopicChange for CreatePartitionsRequest {
    fn timeout_ms(&self) -> i32 {
        if self.validate_only { 0 } else { self.timeout_ms }
    }

    fn is_applied(&self, response: &Self::Response, image: &MetadataImage) -> bool {
        let succeeded = response.results.iter().filter(|result| result.error_code == 0);
        let extended: HashSet<_> = succeeded.map(|result| &result.name).collect();
        self.topics.iter().filter(|wanted| extended.contains(&wanted.name)).all(|wanted| {
            let last = wanted.count.saturating_sub(1);
            image.topic(&wanted.name).is_some_and(|topic| topic.partitions.contains_key(&last))
        })
    }
}

impl TopicChange for DeleteTopicsRequest {
    fn timeout_ms(&self) -> i32 {
        self.timeout_ms
    }

    fn is_applied(&self, response: &Self::Response, image: &MetadataImage) -> bool {
        response.responses.iter().filter(|topic| topic.error_code == 0).all(|topic| match &topic.name {
            // Responses have the topic's id from version 6.
            Some(name) if topic.topic_id.is_nil() => image.topic(name).is_none(),
            _ => image.topic_by_id(TopicId(topic.topic_id)).is_none(),
        })
    }
}
