//! `plimsoll broker`

use admin::client::Admin;
use admin::commands::{BrokerCommand, Verbs};
use admin::terminal::Output;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(super) enum BrokerVerbs {
    #[command(flatten)]
    Public(BrokerCommand),
}

impl Verbs for BrokerVerbs {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::Public(command) => command.run(admin, output).await,
        }
    }
}
