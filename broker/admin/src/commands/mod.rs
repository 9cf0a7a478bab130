//! The CLI commands. Each command, such as `topic`, has a module with an enum of its subcommands.

mod acl;
mod arguments;
mod broker;
mod config;
mod group;
mod partition;
mod position;
mod sizes;
mod topic;
mod transaction;
mod user;

pub use acl::AclCommand;
pub use broker::BrokerCommand;
pub use config::{ConfigCommand, Undo};
pub use group::GroupCommand;
pub use partition::PartitionCommand;
pub use topic::TopicCommand;
pub use transaction::TransactionCommand;
pub use user::UserCommand;

use crate::client::Admin;
pub use crate::loss::Readers;
use crate::terminal::Output;

/// The subcommands of one command, such as `list` and `create` of `plimsoll topic`.
pub trait Verbs: clap::Subcommand {
    /// Runs the command.
    ///
    /// # Errors
    /// If any part of it was refused, or a broker that it needs did not respond.
    fn run(self, admin: &Admin, output: Output) -> impl Future<Output = anyhow::Result<()>>;
}

fn now_ms() -> i64 {
    std::time::UNIX_EPOCH
        .elapsed()
        .map_or(0, |elapsed| i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX))
}

fn ids(brokers: &[wire::ids::BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}
