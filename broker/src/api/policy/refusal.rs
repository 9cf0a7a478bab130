//! Helpers that put authorization errors into responses.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use kafka_protocol::protocol::StrBytes;

use crate::network::Screening;

/// Expands to a closure that takes an error and returns a default response with that top-level error code.
macro_rules! with_error {
    ($response:ty) => {
        |error: kafka_protocol::ResponseError| {
            let mut response = <$response>::default();
            response.error_code = error.code();
            response
        }
    };
}
pub(in crate::api) use with_error;

/// Returns early from an authorization check with an error response if `$check` fails. `$refusal` builds the response
/// from the error.
macro_rules! demand {
    ($check:expr, $refusal:expr) => {
        if let Err(error) = $check {
            return $crate::api::policy::refusal::refuse(error, $refusal);
        }
    };
}
pub(in crate::api) use demand;

pub(in crate::api) fn refuse<T>(
    error: ResponseError,
    refusal: impl FnOnce(ResponseError) -> T,
) -> Screening<T> {
    Screening::Refuse(refusal(error).into())
}

/// The standard message of an error.
pub(in crate::api) fn message(error: ResponseError) -> Option<StrBytes> {
    Some(StrBytes::from_static_str(match error {
        ResponseError::TopicAuthorizationFailed => "Not authorized for this operation on the topic.",
        ResponseError::GroupAuthorizationFailed => "Not authorized for this operation on the group.",
        ResponseError::ClusterAuthorizationFailed => "Not authorized for this operation on the cluster.",
        ResponseError::TransactionalIdAuthorizationFailed => "Not authorized to use this transactional id.",
        _ => return None,
    }))
}

/// Removes the request items that fail `check`, and returns an error result for each removed item.
pub(in crate::api) fn extract<P, R>(
    parts: &mut Vec<P>,
    check: impl Fn(&P) -> Result<(), ResponseError>,
    result: impl Fn(&P, ResponseError) -> R,
) -> Vec<R> {
    let mut refused = Vec::new();
    parts.retain(|part| check(part).map_err(|error| refused.push(result(part, error))).is_ok());
    refused
}

/// Appends the error results that [`extract`] returned for denied items to the handler's response.
pub(in crate::api) fn append<T: Send + 'static, R: Send + 'static>(
    refused: Vec<R>,
    results: fn(&mut T) -> &mut Vec<R>,
) -> Screening<T> {
    if refused.is_empty() {
        Screening::Allow
    } else {
        Screening::amend(move |response| results(response).extend(refused))
    }
}

/// Builds the error result for a partition that the client is not allowed to fetch.
pub(in crate::api) fn refused_partition(index: i32, error: ResponseError) -> PartitionData {
    PartitionData::default().with_partition_index(index).with_error_code(error.code()).with_high_watermark(-1)
}

/// The response with the same error for every partition of a fetch.
pub(in crate::api) fn refused_fetch(request: &FetchRequest, error: ResponseError) -> FetchResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions =
            topic.partitions.iter().map(|requested| refused_partition(requested.partition, error));
        FetchableTopicResponse::default()
            .with_topic(topic.topic.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    });
    FetchResponse::default().with_responses(topics.collect())
}
