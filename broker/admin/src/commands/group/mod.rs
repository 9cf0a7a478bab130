//! `plimsoll group`

mod delete;
mod delete_offsets;
mod describe;
mod list;
mod reset;
mod saved;

use std::collections::BTreeSet;

use anyhow::ensure;
use clap::Subcommand;
use security::acl::Operation;
use wire::ids::TopicPartition;

use super::Verbs;
use crate::client::{Admin, Group, Guarded};
use crate::terminal::{Consent, Output, printable};

/// The subcommands of `plimsoll group`.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
#[command(about = None, long_about = None)]
pub enum GroupCommand {
    /// List the classic, consumer, share and streams groups with their lag.
    List,
    /// Show a group's members, and its offset and lag in each partition.
    Describe(describe::Describe),
    /// Set the offsets of a group that has no members.
    Reset(reset::Reset),
    /// Delete groups that have no members, with their offsets.
    Delete(delete::Delete),
    /// Delete a group's offsets in topics that it no longer reads.
    DeleteOffsets(delete_offsets::DeleteOffsets),
}

impl Verbs for GroupCommand {
    async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        match self {
            Self::List => list::run(admin, output).await,
            Self::Describe(describe) => describe.run(admin, output).await,
            Self::Reset(reset) => reset.run(admin, output).await,
            Self::Delete(delete) => delete.run(admin, output).await,
            Self::DeleteOffsets(delete) => delete.run(admin, output).await,
        }
    }
}

/// Formats a group's name for use in a message, such as `group billing`.
fn subject(name: &str) -> String {
    format!("group {}", printable(name))
}

/// Warns if a group may have offsets that brokers leave out for this user, and returns whether it may.
async fn warn_of_hidden_offsets(admin: &Admin) -> bool {
    let may_hide = admin.may_hide_topics().await;
    if may_hide {
        eprintln!(
            "ACLs hide some topics from this user. A group may have offsets in them that are not shown."
        );
    }
    may_hide
}

/// Fails a dry run unless the user may do `operation` on the group, and read the topics of `partitions`.
async fn rehearse<'a>(
    admin: &Admin,
    consent: Consent,
    (operation, group): (Operation, &str),
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> anyhow::Result<()> {
    admin.rehearse(consent, operation, Guarded::Group(group)).await?;
    for topic in BTreeSet::from_iter(partitions.into_iter().map(|name| name.topic.as_str())) {
        admin.rehearse(consent, Operation::Read, Guarded::Topic(topic)).await?;
    }
    Ok(())
}

/// Fails if the group has active members. The coordinator would also reject the request, but checking here reports
/// the problem before the confirmation prompt, and in a dry run.
fn refuse_active(group: &Group) -> anyhow::Result<()> {
    ensure!(
        !group.has_members(),
        "{} has members, and is {}: stop them first",
        subject(&group.name),
        group.state
    );
    Ok(())
}
