//! The group and share APIs on a running node.

mod offsets;
mod share;
mod streams;

use crate::one_node::{ask, text};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
};
use wire::client::Client;

const GROUP: &str = "app";

/// The resource types of configs.
const BROKER_CONFIG: i8 = 4;
const GROUP_CONFIG: i8 = 32;

/// Sets a config, and waits until the broker has applied it.
async fn configure(
    client: &Client,
    (kind, name): (i8, &'static str),
    key: &'static str,
    value: &'static str,
) {
    let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    let request =
        IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])]);
    ask(client, request, |response| response.responses[0].error_code).await;
    let resource = DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource.with_configuration_keys(Some(vec![text(key)]))]);
    let is_missing = |response: &DescribeConfigsResponse| {
        i16::from(!response.results[0].configs.iter().any(|config| config.value.as_deref() == Some(value)))
    };
    ask(client, request, is_missing).await;
}
