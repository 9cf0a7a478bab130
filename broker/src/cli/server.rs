//! `plimsoll server`

use std::path::{Path, PathBuf};

use clap::Args;

use super::run_node;
use crate::config::{self, Finding, Properties};
use crate::program_files;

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
        let properties = load_checked(&self.properties, &self.overrides)?;
        program_files::watch(&self.properties);
        run_node(properties, None, |_| {}).await
    }
}

/// Loads and validates a configuration.
pub(super) fn load_checked(path: &Path, overrides: &[String]) -> anyhow::Result<Properties> {
    let (properties, findings) = config::load_reviewed(path, overrides)?;
    report(&path.display().to_string(), findings)?;
    Ok(properties)
}

/// Logs the warnings about a configuration, and fails with all of its errors.
pub(super) fn report(source: &str, findings: Vec<Finding>) -> anyhow::Result<()> {
    let (errors, warnings): (Vec<Finding>, Vec<_>) = findings.into_iter().partition(|finding| finding.blocks);
    for warning in warnings {
        tracing::warn!(key = warning.key, "{warning}");
    }
    let errors: Vec<_> = errors.into_iter().map(|error| error.message).collect();
    match errors.as_slice() {
        [] => Ok(()),
        [error] => anyhow::bail!("{error}"),
        _ => anyhow::bail!("{source} has {} errors:\n  {}", errors.len(), errors.join("\n  ")),
    }
}
