//! `plimsoll broker`

use admin::balance::Drain;
use admin::client::Admin;
use admin::commands::{BrokerCommand, Verbs};
use admin::terminal::Output;
use clap::Subcommand;

use super::balance::ReportedWatermarks;

#[derive(Debug, Subcommand)]
pub(super) enum BrokerVerbs {
    #[command(flatten)]
    Public(BrokerCommand),
    /// Cordon brokers or one of their log directories, and move all replicas away.
    ///
    /// It shows its plan first. If it is interrupted, run it again.
    Drain(Drain),
}

impl Verbs for BrokerVerbs {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::Public(command) => command.run(admin, output).await,
            Self::Drain(drain) => drain.run(admin, &ReportedWatermarks, output).await,
        }
    }
}
