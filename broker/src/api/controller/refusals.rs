//! The responses that refuse every part of a request for one reason.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::*;
use metadata::controller::{ApiError, NotController, refuse_quotas};

/// The refusal of a standby controller. It tells the client to retry on the active one.
pub(super) fn not_controller() -> ApiError {
    ApiError::new(ResponseError::NotController, NotController.to_string())
}

pub(super) fn create_topics(request: &CreateTopicsRequest, refusal: &ApiError) -> CreateTopicsResponse {
    let refused = CreatableTopicResult::default()
        .with_error_code(refusal.error.code())
        .with_error_message(refusal.text());
    let topics = request.topics.iter().map(|topic| refused.clone().with_name(topic.name.clone()));
    CreateTopicsResponse::default().with_topics(topics.collect())
}

pub(super) fn delete_topics(request: &DeleteTopicsRequest) -> DeleteTopicsResponse {
    let refused = |name| {
        DeletableTopicResult::default().with_error_code(ResponseError::NotController.code()).with_name(name)
    };
    let topics = request.topics.iter().map(|topic| refused(topic.name.clone()).with_topic_id(topic.topic_id));
    let names = request.topic_names.iter().map(|name| refused(Some(name.clone())));
    DeleteTopicsResponse::default().with_responses(topics.chain(names).collect())
}

pub(super) fn create_partitions(
    request: &CreatePartitionsRequest,
    refusal: &ApiError,
) -> CreatePartitionsResponse {
    let refused = CreatePartitionsTopicResult::default()
        .with_error_code(refusal.error.code())
        .with_error_message(refusal.text());
    let topics = request.topics.iter().map(|topic| refused.clone().with_name(topic.name.clone()));
    CreatePartitionsResponse::default().with_results(topics.collect())
}

pub(super) fn alter_client_quotas(
    request: &AlterClientQuotasRequest,
    refusal: &ApiError,
) -> AlterClientQuotasResponse {
    let mut response = refuse_quotas(request, refusal.error);
    response.entries.iter_mut().for_each(|entry| entry.error_message = refusal.text());
    response
}

pub(super) fn alter_reassignments(
    _request: &AlterPartitionReassignmentsRequest,
    refusal: &ApiError,
) -> AlterPartitionReassignmentsResponse {
    AlterPartitionReassignmentsResponse::default()
        .with_error_code(refusal.error.code())
        .with_error_message(refusal.text())
}

macro_rules! by_resource {
    ($($function:ident: $request:ty => $response:ty, $result:ty;)*) => {$(
        pub(super) fn $function(request: &$request, refusal: &ApiError) -> $response {
            let results = request.resources.iter().map(|resource| {
                <$result>::default()
                    .with_error_code(refusal.error.code()).with_error_message(refusal.text())
                    .with_resource_type(resource.resource_type)
                    .with_resource_name(resource.resource_name.clone())
            });
            <$response>::default().with_responses(results.collect())
        }
    )*};
}

by_resource! {
    alter_configs: AlterConfigsRequest => AlterConfigsResponse,
        alter_configs_response::AlterConfigsResourceResponse;
    incremental_alter_configs: IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse,
        incremental_alter_configs_response::AlterConfigsResourceResponse;
}
