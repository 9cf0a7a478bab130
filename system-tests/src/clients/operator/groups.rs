//! The configuration of groups.

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;

use super::topics::{RESOURCE_GROUP, text};
use super::{Operator, OperatorError, check_error_code};

impl Operator {
    pub(crate) fn configure_group(&self, group: &str, configs: &[(&str, &str)]) -> Result<(), OperatorError> {
        self.configure(RESOURCE_GROUP, group, configs)
    }

    /// Whether broker `node` already reports the values in `configs` for `group`.
    pub(crate) fn knows_group_configs(
        &self,
        node: i32,
        group: &str,
        configs: &[(&str, &str)],
    ) -> Result<bool, OperatorError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(RESOURCE_GROUP)
            .with_resource_name(text(group))
            .with_configuration_keys(None);
        let response =
            self.call_node(node, &DescribeConfigsRequest::default().with_resources(vec![resource]), 4)?;
        for result in &response.results {
            check_error_code(
                || format!("describing group {group}"),
                result.error_code,
                result.error_message.as_deref(),
            )?;
        }

        let known = || response.results.iter().flat_map(|result| &result.configs);
        Ok(configs.iter().all(|(key, value)| {
            known().any(|config| config.name.as_str() == *key && config.value.as_deref() == Some(value))
        }))
    }
}
