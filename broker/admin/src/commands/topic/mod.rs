//! `plimsoll topic`

mod consume;
mod create;
mod delete;
mod describe;
mod fetched;
mod grow;
mod list;
mod partitioner;
mod produce;
mod record_text;
mod trim;

use anyhow::{Context as _, ensure};
use clap::Subcommand;

use super::Verbs;
use crate::client::{Admin, Topic};
use crate::terminal::Output;

/// The subcommands of `plimsoll topic`.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
#[command(about = None, long_about = None)]
pub enum TopicCommand {
    /// List the topics with their sizes.
    List(list::List),
    /// Create topics.
    Create(create::Create),
    /// Show a topic's configs, and the replicas, offsets and size of each partition.
    Describe(describe::Describe),
    /// Delete topics and all their records.
    Delete(delete::Delete),
    /// Add partitions to a topic. New records of a key may then go to another partition than its old ones.
    AddPartitions(grow::AddPartitions),
    /// Delete a topic's oldest records: by offset, by time, or those that its groups have read.
    Trim(trim::Trim),
    /// Write the lines of standard input to a topic.
    Produce(produce::Produce),
    /// Print a topic's records, without joining a group.
    Consume(consume::Consume),
}

impl Verbs for TopicCommand {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::List(list) => list.run(admin, output).await,
            Self::Create(create) => create.run(admin, output).await,
            Self::Describe(describe) => describe.run(admin, output).await,
            Self::Delete(delete) => delete.run(admin, output).await,
            Self::AddPartitions(add) => add.run(admin, output).await,
            Self::Trim(trim) => trim.run(admin, output).await,
            Self::Produce(produce) => produce.run(admin, output).await,
            Self::Consume(consume) => consume.run(admin, output).await,
        }
    }
}

pub(super) async fn find(admin: &Admin, name: &str) -> anyhow::Result<Topic> {
    admin.topic(name).await.with_context(|| format!("topic {name}"))
}

fn refuse_internal(topic: &Topic) -> anyhow::Result<()> {
    ensure!(
        !topic.is_internal,
        "{} is internal: changing it would lose the state of groups or transactions. To shrink it, delete groups \
         with `plimsoll group delete`",
        topic.name
    );
    Ok(())
}
