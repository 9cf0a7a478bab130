//! `plimsoll broker`

mod list;
mod new_voter;
mod remove;
mod voters;

use clap::Subcommand;

use super::Verbs;
use crate::client::Admin;
use crate::terminal::Output;

/// The subcommands of `plimsoll broker` that need only Kafka's public APIs.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
#[command(about = None, long_about = None)]
pub enum BrokerCommand {
    /// List the brokers and controllers, with their replicas and disks.
    List,
    /// Unregister a stopped broker that has no replicas.
    Remove(remove::Remove),
    /// Make a running controller a voter of the quorum.
    AddVoter(voters::AddVoter),
    /// Remove a controller from the quorum.
    RemoveVoter(voters::RemoveVoter),
}

impl Verbs for BrokerCommand {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::List => list::run(admin, output).await,
            Self::Remove(remove) => remove.run(admin, output).await,
            Self::AddVoter(add) => add.run(admin, output).await,
            Self::RemoveVoter(remove) => remove.run(admin, output).await,
        }
    }
}
