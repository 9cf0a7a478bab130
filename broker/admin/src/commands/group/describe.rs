//! `plimsoll group describe`

use std::collections::BTreeMap;
use std::fmt;

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;
use wire::ids::TopicPartition;

use super::{subject, warn_of_hidden_offsets};
use crate::client::{Admin, Group, Isolation, Lookup, Member, only};
use crate::terminal::{Failures, Output, Table, count, list, or_dash, printable};

#[derive(Debug, Args)]
pub struct Describe {
    /// The group.
    group: String,
}

#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    group: &'a Group,
    members: Vec<MemberRow<'a>>,
    partitions: Vec<PartitionRow<'a>>,
    /// Whether ACLs may have left topics out of `partitions`.
    may_hide_topics: bool,
}

#[derive(Serialize)]
struct MemberRow<'a> {
    member_id: &'a str,
    client_id: &'a str,
    host: &'a str,
    partitions: usize,
}

#[derive(Serialize)]
struct PartitionRow<'a> {
    topic: &'a str,
    partition: i32,
    offset: Option<i64>,
    end_offset: Option<i64>,
    lag: Option<i64>,
    /// The members assigned to this partition. A share group can have several.
    members: Vec<&'a str>,
}

impl Describe {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let group = only(admin.groups([self.group.clone()]).await).with_context(|| subject(&self.group))?;
        let groups = std::slice::from_ref(&group);
        let mut failures = Failures::default();
        let members = failures.check("members", only(admin.members(groups).await)).unwrap_or_default();
        let mut offsets =
            failures.check("offsets", only(admin.group_offsets(groups).await)).unwrap_or_default();

        let mut owners = BTreeMap::<&TopicPartition, Vec<&str>>::new();
        for member in &members {
            for partition in &member.partitions {
                owners.entry(partition).or_default().push(&member.id);
                offsets.entry(partition.clone()).or_default();
            }
        }
        let ends = admin.list_offsets(offsets.keys().cloned(), Lookup::End(Isolation::ReadUncommitted)).await;
        let ends = failures.keep("", ends);

        let partitions = offsets.iter().map(|(name, committed)| PartitionRow {
            topic: name.topic.as_str(),
            partition: name.partition,
            offset: committed.offset,
            end_offset: ends.get(name).copied(),
            lag: committed.lag(ends.get(name).copied()),
            members: owners.remove(name).unwrap_or_default(),
        });
        let report = Report {
            group: &group,
            members: members.iter().map(member_row).collect(),
            partitions: partitions.collect(),
            may_hide_topics: warn_of_hidden_offsets(admin).await,
        };
        output.result(&report, &report)?;
        failures.finish()
    }
}

fn member_row(member: &Member) -> MemberRow<'_> {
    MemberRow {
        member_id: &member.id,
        client_id: &member.client_id,
        host: &member.host,
        partitions: member.partitions.len(),
    }
}

impl fmt::Display for Report<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Group { name, kind, state } = self.group;
        let members = count(self.members.len(), "member");
        writeln!(f, "The {} group {} is {state}, with {members}.", kind.name(), printable(name))?;

        if !self.members.is_empty() {
            let rows = self.members.iter().map(|member| {
                [member.member_id, member.client_id, member.host, &member.partitions.to_string()]
                    .map(str::to_owned)
            });
            write!(f, "\n{}", Table::new(["MEMBER", "CLIENT", "HOST", "PARTITIONS"], rows))?;
        }

        let rows = self.partitions.iter().map(|row| {
            let name = format!("{}-{}", row.topic, row.partition);
            [name, or_dash(row.offset), or_dash(row.end_offset), or_dash(row.lag), list(&row.members)]
        });
        write!(f, "\n{}", Table::new(["PARTITION", "OFFSET", "END", "LAG", "MEMBER"], rows))
    }
}
