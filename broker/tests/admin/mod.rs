//! The admin APIs validate and respond as Apache Kafka 4.4's do.

mod client_metrics;
mod configs;
mod connections;
mod controllers;
mod quotas;
mod server_properties;
mod topics;

use crate::one_node;
use crate::wait;
use std::net::SocketAddr;

use broker::node::Node;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::protocol::StrBytes;
use tempfile::TempDir;
use wire::client::Client;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const CLIENT_METRICS: i8 = 16;

struct Server {
    node: Node,
    client: Client,
    _directory: TempDir,
}

impl Server {
    async fn start(extra: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        one_node::format(directory.path());
        let (node, client) = match extra {
            [] => one_node::start(directory.path()).await,
            _ => one_node::start_with(directory.path(), extra).await,
        };
        Self { node, client, _directory: directory }
    }

    fn address(&self, listener: &str) -> SocketAddr {
        self.node.addresses().iter().find(|(name, _)| name == listener).unwrap().1
    }

    async fn controller(&self) -> Client {
        Client::connect(self.address("CONTROLLER"), "test").await.unwrap()
    }
}

fn string<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}

fn errors(codes: impl IntoIterator<Item = i16>) -> Vec<Option<ResponseError>> {
    codes.into_iter().map(ResponseError::try_from_code).collect()
}

/// Sends IncrementalAlterConfigs with the same `operation` for each key, and returns the error, if any.
async fn alter(
    client: &Client,
    (kind, name): (i8, &str),
    operation: i8,
    configs: &[(&str, &str)],
) -> Option<ResponseError> {
    let configs = configs.iter().map(|(key, value)| {
        AlterableConfig::default()
            .with_name(string(key))
            .with_config_operation(operation)
            .with_value(Some(string(value)))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(string(name))
        .with_configs(configs.collect());
    let response =
        client.call(IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).await;
    ResponseError::try_from_code(response.unwrap().responses[0].error_code)
}

async fn set(client: &Client, resource: (i8, &str), key: &str, value: &str) -> Option<ResponseError> {
    alter(client, resource, 0, &[(key, value)]).await
}

async fn until(condition: impl AsyncFnMut() -> bool) {
    wait::until("the change is in effect", condition).await;
}
