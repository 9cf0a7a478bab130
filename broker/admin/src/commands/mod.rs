//! The commands: one module for each noun, with an enum of its verbs.

mod broker;

pub use broker::BrokerCommand;

use crate::client::Admin;
use crate::terminal::Output;

/// The verbs of one noun.
pub trait Verbs: clap::Subcommand {
    /// Runs the command.
    ///
    /// # Errors
    /// If any part of it was refused, or a broker that it needs did not respond.
    fn run(self, admin: &Admin, output: Output) -> impl Future<Output = anyhow::Result<()>>;
}
