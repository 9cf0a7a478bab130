//! The error responses of a standby controller. They tell the client to retry on the active controller.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::*;
use metadata::controller::refuse_quotas;

fn code() -> i16 {
    ResponseError::NotController.code()
}

pub(super) fn create_topics(request: &CreateTopicsRequest) -> CreateTopicsResponse {
    let refused = CreatableTopicResult::default().with_error_code(code());
    let topics = request.topics.iter().map(|topic| refused.clone().with_name(topic.name.clone()));
    CreateTopicsResponse::default().with_topics(topics.collect())
}

pub(super) fn delete_topics(request: &DeleteTopicsRequest) -> DeleteTopicsResponse {
    let refused = |name| DeletableTopicResult::default().with_error_code(code()).with_name(name);
    let topics = request.topics.iter().map(|topic| refused(topic.name.clone()).with_topic_id(topic.topic_id));
    let names = request.topic_names.iter().map(|name| refused(Some(name.clone())));
    DeleteTopicsResponse::default().with_responses(topics.chain(names).collect())
}

pub(super) fn create_partitions(request: &CreatePartitionsRequest) -> CreatePartitionsResponse {
    let refused = CreatePartitionsTopicResult::default().with_error_code(code());
    let topics = request.topics.iter().map(|topic| refused.clone().with_name(topic.name.clone()));
    CreatePartitionsResponse::default().with_results(topics.collect())
}

pub(super) fn alter_client_quotas(request: &AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    refuse_quotas(request, ResponseError::NotController)
}

macro_rules! by_resource {
    ($($function:ident: $request:ty => $response:ty, $result:ty;)*) => {$(
        pub(super) fn $function(request: &$request) -> $response {
            let results = request.resources.iter().map(|resource| {
                <$result>::default()
                    .with_error_code(code())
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
