//! `plimsoll group delete-offsets`

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use clap::Args;
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, OffsetDeleteRequest};
use security::acl::Operation;
use serde::Serialize;
use wire::ids::TopicPartition;

use super::{refuse_active, rehearse, subject};
use crate::client::{Admin, Error, Group, GroupKind, Peer, Route, by_topic, check, only, text, topic_name};
use crate::commands::arguments;
use crate::terminal::{Consent, Failures, Output, Table, count, or_dash};

#[derive(Debug, Args)]
pub struct DeleteOffsets {
    /// The group.
    group: String,
    /// The topics, separated by commas.
    #[arg(short, long, required = true, value_delimiter = ',', value_parser = arguments::topic)]
    topic: Vec<String>,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Serialize)]
struct Report {
    dry_run: bool,
    partitions: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    topic: String,
    partition: i32,
    offset: Option<i64>,
    is_deleted: bool,
}

type PartitionResults = Vec<(TopicPartition, Result<(), Error>)>;

impl DeleteOffsets {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let subject = subject(&self.group);
        let group = only(admin.groups([self.group.clone()]).await).context(subject.clone())?;
        let mut offsets =
            only(admin.group_offsets(std::slice::from_ref(&group)).await).context(subject.clone())?;
        offsets.retain(|name, _| self.is_named(name));
        for topic in &self.topic {
            let has_offsets = offsets.keys().any(|name| name.topic.as_str() == topic);
            ensure!(has_offsets, "{subject} has no offsets in topic {topic}");
        }
        self.refuse_readers(admin, &group).await?;
        rehearse(admin, self.consent, (Operation::Delete, &group.name), offsets.keys()).await?;

        let rows = offsets.iter().map(|(name, committed)| [name.to_string(), or_dash(committed.offset)]);
        output.text(Table::new(["PARTITION", "DELETED OFFSET"], rows));

        let mut failures = Failures::default();
        let mut deleted = BTreeSet::new();
        let mut text = String::new();
        if self.consent.confirm(&format!("Delete {} of {subject}?", count(offsets.len(), "offset"))).await? {
            let send = async |peer: &Peer, partitions: &[TopicPartition]| match group.kind {
                GroupKind::Share => delete_share_offsets(peer, &group.name, partitions).await,
                _ => delete_offsets(peer, &group.name, partitions).await,
            };
            let route = |_: &TopicPartition| Route::Group(group.name.clone());
            let results = admin.call_each(offsets.keys().cloned(), route, send).await;
            deleted.extend(failures.keep("", results).into_keys());
            text = format!("Deleted {} of {subject}.", count(deleted.len(), "offset"));
        }

        let rows = offsets.iter().map(|(name, committed)| Row {
            topic: name.topic.to_string(),
            partition: name.partition,
            offset: committed.offset,
            is_deleted: deleted.contains(name),
        });
        output.result(&Report { dry_run: self.consent.is_dry_run(), partitions: rows.collect() }, text)?;
        failures.finish()
    }

    fn is_named(&self, name: &TopicPartition) -> bool {
        self.topic.iter().any(|topic| topic == name.topic.as_str())
    }

    /// Fails where the coordinator would: if a member reads one of the topics, or a share group has any member.
    async fn refuse_readers(&self, admin: &Admin, group: &Group) -> anyhow::Result<()> {
        if group.kind == GroupKind::Share || !group.has_members() {
            return refuse_active(group);
        }
        let members = only(admin.members(std::slice::from_ref(group)).await)?;
        let read = members.iter().flat_map(|member| &member.partitions).find(|name| self.is_named(name));
        match read {
            Some(name) => anyhow::bail!("a member of {} reads {name}: stop it first", subject(&group.name)),
            None => Ok(()),
        }
    }
}

async fn delete_offsets(
    peer: &Peer,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<PartitionResults, Error> {
    let entry =
        |name: &TopicPartition| OffsetDeleteRequestPartition::default().with_partition_index(name.partition);
    let topics = by_topic(partitions, entry).map(|(name, partitions)| {
        OffsetDeleteRequestTopic::default().with_name(topic_name(name)).with_partitions(partitions)
    });
    let request =
        OffsetDeleteRequest::default().with_group_id(text(group).into()).with_topics(topics.collect());
    let response = peer.call(request).await?;
    check(response.error_code, None)?;

    let results = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|result| {
            (TopicPartition::new(&*topic.name.0, result.partition_index), check(result.error_code, None))
        })
    });
    Ok(results.collect())
}

async fn delete_share_offsets(
    peer: &Peer,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<PartitionResults, Error> {
    let topics = by_topic(partitions, |_| ())
        .map(|(name, _)| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(name)));
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(text(group).into())
        .with_topics(topics.collect());
    let response = peer.call(request).await?;
    check(response.error_code, response.error_message.as_deref())?;

    let results = partitions.iter().filter_map(|name| {
        let topic = response.responses.iter().find(|topic| &*topic.topic_name.0 == name.topic.as_str())?;
        Some((name.clone(), check(topic.error_code, topic.error_message.as_deref())))
    });
    Ok(results.collect())
}
