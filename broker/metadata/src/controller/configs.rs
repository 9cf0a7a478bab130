//! Configs that are set while the cluster runs.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_response, incremental_alter_configs_response,
};
use wire::ids::TopicName;

use super::draft::{ApiError, Draft};
use super::min_isr::MIN_ISR;
use super::partition::Election;
use crate::image::ConfigResource;

/// Changes single configs of resources, of each all or none.
pub fn incremental_alter_configs(
    draft: &mut Draft<'_>,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let validate_only = request.validate_only;
    let responses = request.resources.into_iter().map(|resource| {
        let changed = draft.validate_only(validate_only, |draft| {
            draft.attempt(|draft| {
                let target = find(draft, resource.resource_type, &resource.resource_name)?;
                resource.configs.iter().try_for_each(|config| change(draft, &target, config))
            })
        });
        let response = incremental_alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name);
        match changed {
            Ok(()) => response,
            Err(refusal) => response.with_error_code(refusal.error.code()).with_error_message(refusal.text()),
        }
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

/// Replaces all configs of resources by the given ones.
pub fn alter_configs(draft: &mut Draft<'_>, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let validate_only = request.validate_only;
    let responses = request.resources.into_iter().map(|resource| {
        let changed = draft.validate_only(validate_only, |draft| {
            draft.attempt(|draft| {
                let target = find(draft, resource.resource_type, &resource.resource_name)?;
                let stays = |key: &str| resource.configs.iter().any(|config| *config.name == *key);
                let gone =
                    draft.image().configs(&target).map(|(key, _)| key.to_owned()).filter(|key| !stays(key));
                for key in gone.collect::<Vec<_>>() {
                    draft.configure(&target, &key, None)?;
                }
                resource.configs.iter().try_for_each(|config| {
                    draft.configure(&target, &config.name, config.value.as_ref().map(ToString::to_string))
                })
            })
        });
        let response = alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name);
        match changed {
            Ok(()) => response,
            Err(refusal) => response.with_error_code(refusal.error.code()).with_error_message(refusal.text()),
        }
    });
    AlterConfigsResponse::default().with_responses(responses.collect())
}

fn find(draft: &Draft<'_>, kind: i8, name: &str) -> Result<ConfigResource, ApiError> {
    let resource = ConfigResource::new(kind, name);
    let resource = resource.ok_or_else(|| {
        ApiError::new(
            ResponseError::InvalidRequest,
            format!("there is no resource of type {kind} named `{name}`"),
        )
    })?;
    match &resource {
        ConfigResource::Topic(topic) if draft.image().topic(topic.as_str()).is_none() => {
            Err(ApiError::new(ResponseError::UnknownTopicOrPartition, format!("there is no topic {topic}")))
        }
        _ => Ok(resource),
    }
}

/// One change: SET, DELETE, APPEND or SUBTRACT, where the last two treat the value as a list.
fn change(
    draft: &mut Draft<'_>,
    resource: &ConfigResource,
    config: &AlterableConfig,
) -> Result<(), ApiError> {
    let key = &*config.name;
    if config.config_operation == 1 {
        return draft.configure(resource, key, None);
    }
    let missing =
        || ApiError::new(ResponseError::InvalidConfig, format!("{key} is to be set, but has no value"));
    let value = config.value.as_deref().ok_or_else(missing)?;
    let present = draft.image().config(resource, key).map(str::to_owned);
    let present = present.or_else(|| draft.rules.default(resource, key)).unwrap_or_default();
    let mut items: Vec<&str> = present.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    let given = value.split(',').map(str::trim).filter(|item| !item.is_empty());
    let value = match config.config_operation {
        0 => value.to_owned(),
        2 => {
            given.clone().for_each(|item| {
                if !items.contains(&item) {
                    items.push(item)
                }
            });
            items.join(",")
        }
        3 => {
            items.retain(|item| !given.clone().any(|gone| gone == *item));
            items.join(",")
        }
        other => {
            return Err(ApiError::new(
                ResponseError::InvalidRequest,
                format!("unknown config operation {other}"),
            ));
        }
    };
    draft.configure(resource, key, Some(value))
}

impl Draft<'_> {
    /// Sets or removes a config, and draws the consequences for partitions.
    fn configure(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        value: Option<String>,
    ) -> Result<(), ApiError> {
        if key == MIN_ISR {
            self.check_min_isr(resource, value.is_none())?;
        }
        let before = self.image().clone();
        self.set_config(resource, key, value)?;
        let topic = match resource {
            ConfigResource::Topic(topic) => Some(topic),
            ConfigResource::Broker(_) => None,
            _ => return Ok(()),
        };
        match key {
            MIN_ISR => self.min_isr_changed(&before, topic),
            "unclean.leader.election.enable" => self.elect_missing(topic),
            _ => {}
        }
        Ok(())
    }

    /// Holds elections for the partitions without a leader, of one topic or of all.
    pub(super) fn elect_missing(&mut self, topic: Option<&TopicName>) {
        let topic = topic.and_then(|topic| Some(self.image().topic(topic.as_str())?.id));
        for (id, index) in self.partitions_where(|partition| partition.leader.is_none()) {
            if topic.is_none_or(|topic| topic == id) {
                self.change_partition(id, index, Election::Needed, |_| {});
            }
        }
    }
}
