//! `plimsoll topic describe`

use std::collections::BTreeMap;
use std::fmt;

use clap::Args;
use serde::Serialize;

use crate::client::{Admin, ConfigSource, Isolation, Resource, only};
use crate::commands::sizes::{RemoteSizes, Sizes};
use crate::commands::{arguments, ids};
use crate::terminal::{Failures, Output, Table, bytes, count, list, or_dash, printable};

#[derive(Debug, Args)]
pub struct Describe {
    /// The topic.
    #[arg(value_parser = arguments::topic)]
    topic: String,
}

#[derive(Serialize)]
struct Report {
    topic: String,
    id: String,
    is_internal: bool,
    /// The topic's config overrides.
    configs: BTreeMap<String, Option<String>>,
    partitions: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    partition: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    offline_replicas: Vec<i32>,
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    size_bytes: Option<u64>,
    /// The size of its segments in remote storage.
    remote_bytes: Option<u64>,
}

impl Describe {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let topic = super::find(admin, &self.topic).await?;
        let mut failures = Failures::default();
        let configs = only(admin.configs([Resource::Topic(self.topic.clone())], &[]).await);
        let configs = failures.check("configs", configs).unwrap_or_default();
        let sizes = Sizes::gather(admin, std::slice::from_ref(&topic), &mut failures).await;
        let remote = RemoteSizes::gather(admin, std::slice::from_ref(&topic)).await;
        let bounds =
            failures.keep("", admin.bounds(topic.partition_names(), Isolation::ReadUncommitted).await);

        let own = configs.into_iter().filter(|(_, config)| config.source == ConfigSource::Own);
        let partitions = topic.partitions.iter().map(|partition| Row {
            partition: partition.name.partition,
            leader: partition.leader.map(|leader| leader.0),
            replicas: ids(&partition.replicas),
            isr: ids(&partition.isr),
            offline_replicas: ids(&partition.offline),
            start_offset: bounds.get(&partition.name).map(|range| range.start),
            end_offset: bounds.get(&partition.name).map(|range| range.end),
            size_bytes: sizes.partition(&partition.name).map(|size| size.replica_bytes),
            remote_bytes: remote.partition(&partition.name),
        });
        let report = Report {
            topic: self.topic,
            id: topic.id.to_string(),
            is_internal: topic.is_internal,
            configs: own.map(|(key, config)| (key, config.value)).collect(),
            partitions: partitions.collect(),
        };
        output.result(&report, &report)?;
        failures.finish()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "Topic {} has the id {} and {}.",
            self.topic,
            self.id,
            count(self.partitions.len(), "partition")
        )?;
        for (key, value) in &self.configs {
            writeln!(f, "  {}", printable(&format!("{key}={}", or_dash(value.as_ref()))))?;
        }

        let rows = self.partitions.iter().map(|row| {
            [
                row.partition.to_string(),
                or_dash(row.leader),
                list(&row.replicas),
                list(&row.isr),
                or_dash(row.start_offset),
                or_dash(row.end_offset),
                or_dash(row.size_bytes.map(bytes)),
                or_dash(row.remote_bytes.map(bytes)),
            ]
        });
        write!(
            f,
            "\n{}",
            Table::new(
                ["PARTITION", "LEADER", "REPLICAS", "IN SYNC", "START", "END", "SIZE", "REMOTE"],
                rows
            )
        )
    }
}
