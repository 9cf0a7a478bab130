//! AlterConfigs and IncrementalAlterConfigs.

use std::collections::HashSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_response, incremental_alter_configs_response,
};
use kafka_protocol::protocol::StrBytes;

use super::draft::{ApiError, Draft};
use super::duplicates::duplicates;
use super::topic_names::check_syntax;
use crate::image::ConfigResource;

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The config changes for one resource in an `AlterConfigs` or `IncrementalAlterConfigs` request.
struct Alteration<'a> {
    kind: i8,
    name: &'a str,
    /// Each key with its operation and operand.
    changes: Vec<(&'a str, i8, Option<&'a str>)>,
    /// Whether to remove the configs that the request omits, as AlterConfigs does.
    replaces: bool,
}

/// Handles IncrementalAlterConfigs. Each resource is changed atomically.
pub fn incremental_alter_configs(
    draft: &mut Draft<'_>,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let alterations = request.resources.iter().map(|resource| {
        let changes = resource.configs.iter();
        let changes = changes.map(|config| (&*config.name, config.config_operation, config.value.as_deref()));
        Alteration {
            kind: resource.resource_type,
            name: &resource.resource_name,
            changes: changes.collect(),
            replaces: false,
        }
    });
    let results = alter_each(draft, &alterations.collect::<Vec<_>>(), request.validate_only);
    let responses = request.resources.into_iter().zip(results).map(|(resource, (code, message))| {
        incremental_alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name)
            .with_error_code(code)
            .with_error_message(message)
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

/// Handles `AlterConfigs`, which replaces each resource's whole set of dynamic configs with the set in the request.
pub fn alter_configs(draft: &mut Draft<'_>, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let alterations = request.resources.iter().map(|resource| {
        let changes = resource.configs.iter().map(|config| (&*config.name, SET, config.value.as_deref()));
        Alteration {
            kind: resource.resource_type,
            name: &resource.resource_name,
            changes: changes.collect(),
            replaces: true,
        }
    });
    let results = alter_each(draft, &alterations.collect::<Vec<_>>(), request.validate_only);
    let responses = request.resources.into_iter().zip(results).map(|(resource, (code, message))| {
        alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name)
            .with_error_code(code)
            .with_error_message(message)
    });
    AlterConfigsResponse::default().with_responses(responses.collect())
}

/// Applies each resource's config changes, and returns an error code and message for each resource.
fn alter_each(
    draft: &mut Draft<'_>,
    alterations: &[Alteration<'_>],
    validate_only: bool,
) -> Vec<(i16, Option<StrBytes>)> {
    let repeated = duplicates(alterations.iter().map(|alteration| (alteration.kind, alteration.name)));
    let results = alterations.iter().map(|alteration| {
        if repeated.contains(&(alteration.kind, alteration.name)) {
            return Err(invalid("the request names this resource more than once"));
        }
        draft.validate_only(validate_only, |draft| draft.attempt(|draft| alter(draft, alteration)))
    });
    results
        .map(|result| result.map_or_else(|error| (error.error.code(), error.text()), |()| (0, None)))
        .collect()
}

fn alter(draft: &mut Draft<'_>, alteration: &Alteration<'_>) -> Result<(), ApiError> {
    let mut keys: Vec<&str> = alteration.changes.iter().map(|(key, ..)| *key).collect();
    if let Some(key) = duplicates(&keys).into_iter().min() {
        return Err(invalid(format!("the request names the key {key} more than once")));
    }
    let lacks_value =
        |(_, operation, value): &&(&str, i8, Option<&str>)| *operation != DELETE && value.is_none();
    if let Some((key, ..)) = alteration.changes.iter().find(lacks_value) {
        return Err(invalid(format!("{key} is to be set, but has no value")));
    }

    let resource = resource(alteration.kind, alteration.name)?;
    let before = draft.image().clone();
    let removed = before.configs(&resource).map(|(key, _)| key.to_owned());
    let removed: Vec<String> = removed.filter(|key| alteration.replaces && !keys.contains(&&**key)).collect();
    for key in &removed {
        draft.configure(&resource, key, None)?;
    }
    for (key, operation, operand) in &alteration.changes {
        let value = new_value(draft, &resource, key, *operation, operand.unwrap_or_default())?;
        draft.configure(&resource, key, value)?;
    }

    keys.extend(removed.iter().map(String::as_str));
    draft.rules.check_together(draft.image(), &resource, &keys)?;
    draft.rules.check_change(&before, draft.image(), &resource)?;

    // Check last that the topic exists, because Kafka reports an invalid value before a missing topic.
    match &resource {
        ConfigResource::Topic(topic) if draft.image().topic(topic.as_str()).is_none() => {
            Err(ApiError::new(ResponseError::UnknownTopicOrPartition, format!("there is no topic {topic}")))
        }
        _ => Ok(()),
    }
}

fn resource(kind: i8, name: &str) -> Result<ConfigResource, ApiError> {
    let unknown = || invalid(format!("there is no resource of type {kind} named `{name}`"));
    match ConfigResource::new(kind, name).ok_or_else(unknown)? {
        ConfigResource::Broker(Some(id)) if id.0 < 0 => Err(unknown()),
        resource @ ConfigResource::Broker(_) => Ok(resource),
        _ if name.is_empty() => Err(invalid("only brokers have a default resource: a name is expected")),
        resource @ ConfigResource::Topic(_) => check_syntax(name).map(|()| resource),
        resource => Ok(resource),
    }
}

fn new_value(
    draft: &Draft<'_>,
    resource: &ConfigResource,
    key: &str,
    operation: i8,
    operand: &str,
) -> Result<Option<String>, ApiError> {
    match operation {
        SET => return Ok(Some(operand.to_owned())),
        DELETE => return Ok(None),
        APPEND | SUBTRACT if draft.rules.is_list(resource, key) => {}
        APPEND | SUBTRACT => {
            let message = format!("APPEND and SUBTRACT need a list, and {key} is not one");
            return Err(ApiError::new(ResponseError::InvalidConfig, message));
        }
        other => return Err(invalid(format!("unknown config operation {other}"))),
    }
    let present = draft.image().config(resource, key).map(str::to_owned);
    let present = present.or_else(|| draft.rules.default(resource, key)).unwrap_or_default();
    let mut excluded: HashSet<&str> = items(operand).filter(|_| operation == SUBTRACT).collect();
    let all = items(&present).chain(items(operand));
    Ok(Some(all.filter(|item| excluded.insert(item)).collect::<Vec<_>>().join(",")))
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ResponseError::InvalidRequest, message)
}
