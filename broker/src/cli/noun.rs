//! Runs the commands that consist of a noun and a verb, such as `plimsoll topic list`.

use admin::client::Options;
use admin::commands::Verbs;
use admin::terminal::Output;
use clap::Args;

use super::connect;

#[derive(Debug, Args)]
pub(super) struct Noun<V: Verbs> {
    #[command(subcommand)]
    verb: V,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    output: Output,
}

impl<V: Verbs> Noun<V> {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let admin = connect::admin(&self.options).await?;
        self.verb.run(&admin, self.output).await
    }
}
