//! `plimsoll hold`

use std::time::{Duration, SystemTime};

use admin::client::{ADDRESS_VARIABLE, DEFAULT_ADDRESS};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use kafka_protocol::protocol::StrBytes;
use metadata::Holds;
use wire::client::Client;

use super::connection::CommandConfig;

/// The config resource type of brokers. An empty name means the cluster-wide default.
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Keeps the cluster from moving things by itself while someone repairs it. It is the config `movements.held`
/// of all brokers.
#[derive(Debug, Args)]
pub(super) struct Hold {
    /// Operations to pause: placement, balancing, reassignment, return, or all. placement:3 pauses placement
    /// on broker 3 only. Without any, list the current pauses.
    #[arg(value_name = "MOVEMENT")]
    movements: Vec<String>,
    /// Resume automatically after this time, such as 90m or 2h.
    #[arg(long = "for", value_name = "TIME", value_parser = units::duration, requires = "movements")]
    duration: Option<Duration>,
    /// Resume all operations.
    #[arg(long, conflicts_with = "movements")]
    release: bool,
    /// Brokers of the cluster, separated by commas. The first that responds is used.
    #[arg(short, long, env = ADDRESS_VARIABLE, default_value = DEFAULT_ADDRESS, value_name = "HOST:PORT")]
    broker: String,
    #[command(flatten)]
    config: CommandConfig,
}

impl Hold {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let place = || format!("sending a request to the broker at {}", self.broker);
        let client = self.config.connect(&self.broker, "plimsoll-hold").await?;
        // Determine the value of `movements.held` to print. After a change, use the value that was sent rather than
        // reading it back, because the broker may not have applied it yet.
        let value = if self.release {
            set(&client, None).await.with_context(place)?;
            String::new()
        } else if self.movements.is_empty() {
            current(&client).await.with_context(place)?
        } else {
            let until = self.duration.map(|duration| SystemTime::now() + duration);
            let until = until.map(|until| format!("@{}", humantime::format_rfc3339_seconds(until)));
            let until = until.unwrap_or_default();
            let items: Vec<_> = self.movements.iter().map(|movement| format!("{movement}{until}")).collect();
            set(&client, Some(items.join(","))).await.with_context(place)?;
            items.join(",")
        };
        if Holds::parse(&value)?.any(SystemTime::now()) {
            println!("paused: {value}");
        } else {
            println!("nothing is paused");
        }
        Ok(())
    }
}

async fn set(client: &Client, value: Option<String>) -> anyhow::Result<()> {
    let config = AlterableConfig::default()
        .with_name(StrBytes::from_static_str(Holds::KEY))
        .with_config_operation(if value.is_some() { SET } else { DELETE })
        .with_value(value.map(StrBytes::from_string));
    let resource = AlterConfigsResource::default().with_resource_type(BROKER).with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = client.call(request).await?;
    let response = response.responses.first().context("the broker's response is empty")?;
    if let Some(error) = ResponseError::try_from_code(response.error_code) {
        bail!("{}", response.error_message.as_deref().map_or_else(|| error.to_string(), str::to_owned));
    }
    Ok(())
}

pub(super) async fn current(client: &Client) -> anyhow::Result<String> {
    let key = StrBytes::from_static_str(Holds::KEY);
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_configuration_keys(Some(vec![key]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.call(request).await?;
    let response = response.results.first().context("the broker's response is empty")?;
    ensure!(
        response.error_code == 0,
        "{}",
        response.error_message.as_deref().unwrap_or("the broker refused")
    );
    Ok(response.configs.first().and_then(|config| config.value.as_deref()).unwrap_or_default().to_owned())
}
