//! Dynamic configs.

use kafka_protocol::ResponseError;
use wire::ids::TopicName;
use wire::records::metadata::ConfigRecord;

use super::draft::{ApiError, Draft};
use super::min_isr::MIN_ISR;
use super::partition::Election;
use crate::image::ConfigResource;

/// The longest value that every version of DescribeConfigs can carry.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

impl Draft<'_> {
    /// Validates a config, then sets or removes it.
    pub(super) fn set_config(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        value: Option<String>,
    ) -> Result<(), ApiError> {
        if let Some(value) = &value {
            if value.len() > VALUE_BYTES_MAX {
                let message = format!("the value of {key} is longer than {VALUE_BYTES_MAX} bytes");
                return Err(ApiError::new(ResponseError::InvalidConfig, message));
            }
            let checked = self.rules.check(resource, key, value);
            checked.map_err(|allowed| ApiError::new(self.rules.error_for(resource, key, value), allowed))?;
        }
        // Store `min.insync.replicas` without whitespace, so that leaders and the controller parse the same
        // number.
        let value = value.map(|value| if key == MIN_ISR { value.trim().to_owned() } else { value });
        if self.image().config(resource, key) != value.as_deref() {
            let resource_type = resource.kind();
            let resource_name = resource.name();
            self.push(ConfigRecord { resource_type, resource_name, name: key.to_owned(), value });
        }
        Ok(())
    }

    /// Sets or removes a config, and updates the ELRs and leaders that depend on it.
    pub(super) fn configure(
        &mut self,
        resource: &ConfigResource,
        key: &str,
        value: Option<String>,
    ) -> Result<(), ApiError> {
        if key == MIN_ISR {
            // Validate the value first: Kafka reports an invalid value before a config that the resource cannot
            // have.
            self.validate_only(true, |draft| draft.set_config(resource, key, value.clone()))?;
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

    /// Runs leader elections for the leaderless partitions of `topic`, or of all topics if it is `None`.
    pub(super) fn elect_missing(&mut self, topic: Option<&TopicName>) {
        let topic = topic.and_then(|topic| Some(self.image().topic(topic.as_str())?.id));
        for (id, index) in self.partitions_where(|partition| partition.leader.is_none()) {
            if topic.is_none_or(|topic| topic == id) {
                self.change_partition(id, index, Election::Needed, |_| {});
            }
        }
    }
}
