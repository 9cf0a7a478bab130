//! `plimsoll transaction`

mod abort;
mod list;
mod survey;

use clap::Subcommand;

use super::Verbs;
use crate::client::Admin;
use crate::terminal::Output;

/// The subcommands of `plimsoll transaction`.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
#[command(about = None, long_about = None)]
pub enum TransactionCommand {
    /// List the open transactions, and those that hang in a partition because no coordinator knows them.
    List(list::List),
    /// Abort a transaction. Consumers with read_committed never get its records.
    Abort(abort::Abort),
}

impl Verbs for TransactionCommand {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::List(list) => list.run(admin, output).await,
            Self::Abort(abort) => abort.run(admin, output).await,
        }
    }
}
