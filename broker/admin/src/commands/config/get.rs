//! `plimsoll config get`

use anyhow::Context as _;
use clap::Args;

use super::{RESOURCE_HELP, resource};
use crate::client::{Admin, Config, ConfigSource, Resource, only};
use crate::terminal::{Failures, Output, Table, or_dash};

#[derive(Debug, Args)]
pub struct Get {
    #[arg(help = RESOURCE_HELP, value_parser = resource)]
    resource: Resource,
    /// Show only these keys.
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    /// Include the defaults.
    #[arg(long, conflicts_with = "keys")]
    all: bool,
}

impl Get {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let keys: Vec<_> = self.keys.iter().map(String::as_str).collect();
        let described = only(admin.configs([self.resource.clone()], &keys).await);
        let mut configs = described.with_context(|| self.resource.to_string())?;
        configs.retain(|key, config| match keys.as_slice() {
            [] => self.all || config.source != ConfigSource::Default,
            keys => keys.contains(&key.as_str()),
        });

        let mut failures = Failures::default();
        for key in keys.iter().filter(|key| !configs.contains_key(**key)) {
            // Do not call a missing key invalid when describing the cluster-wide defaults, because DescribeConfigs
            // lists only those defaults that have been set.
            let reason = if self.resource == Resource::Cluster { "not set on" } else { "no such key in" };
            failures.add(key, format_args!("{reason} {}", self.resource));
        }

        let rows = configs.iter().map(|(key, config)| [key.clone(), value(config), self.source(config)]);
        output.result(&configs, Table::new(["KEY", "VALUE", "SET ON"], rows))?;
        failures.finish()
    }

    fn source(&self, config: &Config) -> String {
        match config.source {
            ConfigSource::Own => self.resource.to_string(),
            ConfigSource::Broker => "the broker".to_owned(),
            ConfigSource::Cluster => Resource::Cluster.to_string(),
            ConfigSource::File => "server.properties".to_owned(),
            ConfigSource::Default => "-".to_owned(),
        }
    }
}

fn value(config: &Config) -> String {
    if config.is_sensitive { "(hidden)".to_owned() } else { or_dash(config.value.as_ref()) }
}
