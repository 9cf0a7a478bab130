//! Changes a broker's or controller's own log levels through IncrementalAlterConfigs.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use metadata::controller::{ApiError, duplicates};
use wire::ids::BrokerId;

use crate::log_levels;
use crate::network::Answer;

/// The resource type of a node's loggers.
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const SET: i8 = 0;
pub(super) const DELETE: i8 = 1;

/// Handles IncrementalAlterConfigs. Applies logger changes on this node, rejects the resources that fail `check`, and
/// passes a request with the remaining resources to `decide`.
pub(super) async fn alter_configs<F: Future<Output = Answer<IncrementalAlterConfigsResponse>>>(
    node_id: BrokerId,
    mut request: IncrementalAlterConfigsRequest,
    check: impl Fn(&AlterConfigsResource) -> Result<(), ApiError>,
    decide: impl FnOnce(IncrementalAlterConfigsRequest) -> F,
) -> Answer<IncrementalAlterConfigsResponse> {
    let key = |resource: &AlterConfigsResource| (resource.resource_type, resource.resource_name.clone());
    let repeated = duplicates(request.resources.iter().map(key));
    let mut local = Vec::new();
    request.resources.retain(|resource| {
        let result = match resource.resource_type {
            _ if repeated.contains(&key(resource)) => {
                Err(invalid("the request names this resource more than once"))
            }
            BROKER_LOGGER => alter(node_id, resource, request.validate_only),
            _ => match check(resource) {
                Ok(()) => return true,
                refused => refused,
            },
        };
        let (code, message) = result.map_or_else(|error| (error.error.code(), error.text()), |()| (0, None));
        local.push(
            AlterConfigsResourceResponse::default()
                .with_resource_type(resource.resource_type)
                .with_resource_name(resource.resource_name.clone())
                .with_error_code(code)
                .with_error_message(message),
        );
        false
    });
    if request.resources.is_empty() {
        return IncrementalAlterConfigsResponse::default().with_responses(local).into();
    }
    let mut answer = decide(request).await;
    if let Answer::Now(response) = &mut answer {
        response.responses.extend(local);
    }
    answer
}

/// Refuses a resource name that is not this node's id.
pub(super) fn check_node(node_id: BrokerId, name: &str) -> Result<(), ApiError> {
    if name.parse() == Ok(node_id.0) {
        return Ok(());
    }
    Err(invalid(format!("this is node {node_id}: send the request to node `{name}`")))
}

fn alter(node_id: BrokerId, resource: &AlterConfigsResource, validate_only: bool) -> Result<(), ApiError> {
    check_node(node_id, &resource.resource_name)?;
    let changes =
        resource.configs.iter().map(|config| match (config.config_operation, config.value.as_deref()) {
            (SET, Some(level)) => Ok((&*config.name, Some(level))),
            (DELETE, _) => Ok((&*config.name, None)),
            _ => Err(invalid("a log level can only be set to a value or deleted")),
        });
    log_levels::change(&changes.collect::<Result<Vec<_>, _>>()?, validate_only)
        .map_err(|error| ApiError::new(ResponseError::InvalidConfig, error.to_string()))
}

pub(super) fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ResponseError::InvalidRequest, message)
}
