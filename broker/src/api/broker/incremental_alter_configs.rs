//! IncrementalAlterConfigs: this broker's log levels are changed here, everything else by the controller.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use kafka_protocol::protocol::StrBytes;

use super::describe_configs::BROKER_LOGGER;
use super::forward;
use crate::api::broker::Broker;
use crate::config::not_a_directory;
use crate::log_levels;
use crate::network::{Answer, RequestContext};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
/// The resource type of a broker.
const BROKER: i8 = 4;
const CORDONED: &str = "cordoned.log.dirs";

pub(super) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    mut request: IncrementalAlterConfigsRequest,
) -> Answer<IncrementalAlterConfigsResponse> {
    let (loggers, others): (Vec<_>, Vec<_>) =
        request.resources.into_iter().partition(|resource| resource.resource_type == BROKER_LOGGER);
    let mut changed: Vec<_> =
        loggers.into_iter().map(|resource| alter_loggers(broker, resource, request.validate_only)).collect();
    let (others, refused): (Vec<_>, Vec<_>) =
        others.into_iter().partition(|resource| unknown_directory(broker, resource).is_none());
    changed.extend(refused.into_iter().map(|resource| {
        let unknown = unknown_directory(broker, &resource).unwrap_or_default();
        let message = format!("{CORDONED} takes entries of log.dirs, or *: {unknown} is neither");
        AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name)
            .with_error_code(ResponseError::InvalidConfig.code())
            .with_error_message(Some(StrBytes::from_string(message)))
    }));
    if others.is_empty() {
        return IncrementalAlterConfigsResponse::default().with_responses(changed).into();
    }
    request.resources = others;
    match forward::handle(broker, context, request).await {
        Answer::Now(mut response) => {
            response.responses.extend(changed);
            Answer::Now(response)
        }
        other => other,
    }
}

/// A directory to be cordoned that is none of this broker's: only this broker can tell.
fn unknown_directory(broker: &Broker, resource: &AlterConfigsResource) -> Option<String> {
    if resource.resource_type != BROKER || *resource.resource_name != *broker.node_id.to_string() {
        return None;
    }
    let adds = |operation| matches!(operation, SET | APPEND);
    let configs = resource.configs.iter();
    let mut cordoned = configs.filter(|config| *config.name == *CORDONED && adds(config.config_operation));
    cordoned.find_map(|config| not_a_directory(&broker.config, config.value.as_deref()?)).map(str::to_owned)
}

fn alter_loggers(
    broker: &Broker,
    resource: AlterConfigsResource,
    validate_only: bool,
) -> AlterConfigsResourceResponse {
    let changes: Vec<(&str, Option<&str>)> = resource
        .configs
        .iter()
        .map(|config| (&*config.name, config.value.as_deref().filter(|_| config.config_operation != DELETE)))
        .collect();
    let changed = if *resource.resource_name == *broker.node_id.to_string() {
        log_levels::change(&changes, validate_only)
            .map_err(|error| (ResponseError::InvalidConfig, error.to_string()))
    } else {
        Err((ResponseError::InvalidRequest, format!("this is broker {}", broker.node_id)))
    };
    let response = AlterConfigsResourceResponse::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone());
    match changed {
        Ok(()) => response,
        Err((error, message)) => {
            response.with_error_code(error.code()).with_error_message(Some(StrBytes::from_string(message)))
        }
    }
}
