//! `plimsoll server`

use std::path::PathBuf;

use clap::Args;

use super::run_node;
use crate::{config, program_files};

/// Runs a node as its server.properties says: Kafka's own file, names and defaults.
#[derive(Debug, Args)]
pub(super) struct Server {
    /// The node's server.properties.
    properties: PathBuf,
    /// Override a property of the file; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE")]
    overrides: Vec<String>,
}

impl Server {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let properties = config::load(&self.properties, &self.overrides)?;
        warn_of_ignored(&properties);
        program_files::watch(&self.properties);
        run_node(properties, |_| {}).await
    }
}

pub(super) fn warn_of_ignored(properties: &config::Properties) {
    let ignored: Vec<&str> = config::without_effect(properties).collect();
    if !ignored.is_empty() {
        tracing::warn!(keys = ignored.join(", "), "these properties are unknown or have no effect here");
    }
}
