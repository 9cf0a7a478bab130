//! `plimsoll config`

mod alter;
mod get;
mod preview;
mod retention;
mod size_limit;
mod undo;

use anyhow::bail;
use clap::Subcommand;

use super::{Verbs, arguments};
use crate::client::{Admin, Resource};
use crate::terminal::Output;
pub(super) use alter::{submit, until_applied, validate};
pub(super) use retention::{POLICY, PRESSURE_TIME, SIZE, TIME};
pub use undo::Undo;

const RESOURCE_HELP: &str = "cluster, topic/NAME, broker/ID, group/NAME, loggers/ID or client-metrics/NAME";

/// The subcommands of `plimsoll config`.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
#[command(about = None, long_about = None)]
pub enum ConfigCommand {
    /// Show the configs that differ from their defaults, or the named ones.
    Get(get::Get),
    /// Set configs. It asks first if they would delete more of a topic's records than now.
    Set(alter::Set),
    /// Return configs to their inherited values. It asks first if those would delete more records.
    Unset(alter::Unset),
}

impl Verbs for ConfigCommand {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::Get(get) => get.run(admin, output).await,
            Self::Set(set) => set.run(admin, output).await,
            Self::Unset(unset) => unset.run(admin, output).await,
        }
    }
}

fn resource(text: &str) -> anyhow::Result<Resource> {
    Ok(match text.split_once('/') {
        None if text == "cluster" => Resource::Cluster,
        Some(("topic", name)) => Resource::Topic(arguments::topic(name)?),
        Some(("broker", id)) => Resource::Broker(arguments::broker(id)?),
        Some(("loggers", id)) => Resource::Loggers(arguments::broker(id)?),
        Some(("group", name)) if !name.is_empty() => Resource::Group(name.to_owned()),
        Some(("client-metrics", name)) if !name.is_empty() => Resource::ClientMetrics(name.to_owned()),
        _ => bail!("a resource is {RESOURCE_HELP}"),
    })
}

/// The inverse of [`resource`].
fn resource_argument(resource: &Resource) -> String {
    match resource {
        Resource::Cluster => "cluster".to_owned(),
        Resource::Topic(name) => format!("topic/{name}"),
        Resource::Broker(id) => format!("broker/{id}"),
        Resource::Loggers(id) => format!("loggers/{id}"),
        Resource::Group(name) => format!("group/{name}"),
        Resource::ClientMetrics(name) => format!("client-metrics/{name}"),
    }
}
