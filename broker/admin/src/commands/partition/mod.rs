//! `plimsoll partition`

mod cancel;
mod elect;
mod moves;
mod start;

use std::collections::BTreeSet;

use anyhow::Context as _;
use clap::Subcommand;
use wire::ids::TopicPartition;

use super::Verbs;
use crate::client::{Admin, Error, Partition};
use crate::terminal::Output;

/// The subcommands of `plimsoll partition`.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
#[command(about = None, long_about = None)]
pub enum PartitionCommand {
    /// Move partitions to other brokers or log directories. It asks first if they would have fewer replicas.
    Move(start::Move),
    /// List the moves in progress, with the bytes copied.
    Moves,
    /// Cancel moves. The partitions keep their former replicas.
    Cancel(cancel::Cancel),
    /// Elect the preferred leaders, or with --unclean any replica of the offline partitions.
    Elect(elect::Elect),
}

impl Verbs for PartitionCommand {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::Move(start) => start.run(admin, output).await,
            Self::Moves => moves::run(admin, output).await,
            Self::Cancel(cancel) => cancel.run(admin, output).await,
            Self::Elect(elect) => elect.run(admin, output).await,
        }
    }
}

/// Describes the named partitions. Fails if any of them does not exist.
async fn find(admin: &Admin, names: &[TopicPartition]) -> anyhow::Result<Vec<Partition>> {
    let topics = admin.topics(names.iter().map(|name| name.topic.to_string())).await;
    let find = |name: &TopicPartition| {
        let topic =
            topics.get(name.topic.as_str()).unwrap_or(&Err(Error::Omitted)).as_ref().map_err(Clone::clone);
        let topic = topic.with_context(|| format!("topic {}", name.topic))?;
        topic.partition(name.partition).cloned().with_context(|| format!("there is no partition {name}"))
    };
    BTreeSet::from_iter(names).into_iter().map(find).collect()
}
