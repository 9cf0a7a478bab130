//! The options of `plimsoll log-dirs` for stray logs.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;

use super::broker_client::BrokerClient;
use super::log_dirs::{bytes, quote};
use super::rebuild::{self, Options, Selection};
use crate::api::broker::strays::{StrayCommand, StrayLog};

#[derive(Debug, Args)]
pub(super) struct StrayOptions {
    /// Register the topic of this stray log again, with its stray partitions on all brokers.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["restore", "advise", "json", "delete_stray"])]
    adopt_stray: Option<PathBuf>,
    /// Adopt the stray as a new topic of this name.
    #[arg(long = "as", value_name = "TOPIC", requires = "adopt_stray")]
    new_name: Option<String>,
    /// Adopt although a broker is unreachable or a partition has no log; such a partition starts empty.
    #[arg(long, requires = "adopt_stray")]
    allow_missing: bool,
    /// Permanently delete these stray logs and their records.
    #[arg(long, value_name = "DIRECTORY", num_args = 1.., conflicts_with_all = ["restore", "advise", "json"])]
    delete_stray: Vec<PathBuf>,
}

impl StrayOptions {
    pub(super) fn is_requested(&self) -> bool {
        self.adopt_stray.is_some() || !self.delete_stray.is_empty()
    }

    pub(super) async fn run(self, client: &BrokerClient<'_>) -> anyhow::Result<()> {
        for path in self.delete_stray {
            for stray in client.on_strays(&StrayCommand::Delete { path }).await? {
                println!("deleted {} ({})", stray.path.display(), bytes(stray.size_bytes));
            }
        }
        let Some(path) = self.adopt_stray else { return Ok(()) };
        let stray = client.on_strays(&StrayCommand::Inspect { path }).await?.pop();
        let only = stray.map(|stray| Selection::Like(Box::new(stray)));
        let options = Options {
            only,
            new_name: self.new_name,
            allow_missing: self.allow_missing,
            ..Options::default()
        };
        rebuild::run(client.admin, &options).await
    }
}

/// Formats stray logs, with the commands that adopt or delete them. `connection` holds the shell-quoted connection
/// options for those commands.
pub(super) fn describe(strays: &[StrayLog], connection: &str) -> String {
    if strays.is_empty() {
        return String::new();
    }
    let mut text =
        "\nStray logs, which the metadata does not account for. Each may be the only copy of its records:\n"
            .to_owned();
    // The results of `writeln!` are ignored below, because writing to a `String` cannot fail.
    for stray in strays {
        let size = bytes(stray.size_bytes);
        let path = quote(&stray.path.to_string_lossy());
        let _ = writeln!(text, "  {}-{}, {size}. To adopt its topic:", stray.topic, stray.partition);
        let _ = writeln!(text, "    plimsoll log-dirs {connection} --adopt-stray {path}");
    }
    let _ = writeln!(text, "To adopt all:\n    plimsoll rebuild-topics {connection}");
    let _ = writeln!(
        text,
        "To delete one and lose its records:\n    plimsoll log-dirs {connection} --delete-stray DIRECTORY"
    );
    text
}
