//! `plimsoll broker`

mod list;

use clap::Subcommand;

use super::Verbs;
use crate::client::Admin;
use crate::terminal::Output;

/// The verbs of `plimsoll broker` that need only Kafka's public APIs.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
#[command(about = None, long_about = None)]
pub enum BrokerCommand {
    /// List the brokers and controllers, with their replicas and disks.
    List,
}

impl Verbs for BrokerCommand {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::List => list::run(admin, output).await,
        }
    }
}
