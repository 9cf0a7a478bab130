//! `plimsoll topic list`

use std::cmp::Reverse;

use clap::Args;
use serde::Serialize;

use crate::client::Admin;
use crate::commands::sizes::{RemoteSizes, Sizes};
use crate::terminal::{Failures, Output, Table, bytes, or_dash};

#[derive(Debug, Args)]
pub struct List {
    /// Include the internal topics.
    #[arg(long)]
    internal: bool,
    /// List the topics that take the most space first.
    #[arg(long)]
    by_size: bool,
}

#[derive(Serialize)]
struct Row {
    topic: String,
    is_internal: bool,
    partitions: usize,
    replication_factor: usize,
    /// The topic's size, counting one replica of each partition.
    size_bytes: Option<u64>,
    /// The topic's size, counting all replicas.
    disk_bytes: Option<u64>,
    /// The size of its segments in remote storage.
    remote_bytes: Option<u64>,
}

impl List {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let mut topics = admin.all_topics().await?;
        topics.retain(|topic| self.internal || !topic.is_internal);
        let mut failures = Failures::default();
        let sizes = Sizes::gather(admin, &topics, &mut failures).await;
        let remote = RemoteSizes::gather(admin, &topics).await;

        let rows = topics.iter().map(|topic| Row {
            topic: topic.name.to_string(),
            is_internal: topic.is_internal,
            partitions: topic.partitions.len(),
            // Take the minimum, because a partition has extra replicas during a reassignment.
            replication_factor: topic.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or_default(),
            size_bytes: sizes.topic(topic).map(|size| size.replica_bytes),
            disk_bytes: sizes.topic(topic).map(|size| size.total_bytes),
            remote_bytes: remote.topic(topic),
        });
        let mut rows = Vec::from_iter(rows);
        if self.by_size {
            rows.sort_by_key(|row| Reverse(row.disk_bytes));
        }

        let cells = rows.iter().map(|row| {
            [
                row.topic.clone(),
                row.partitions.to_string(),
                row.replication_factor.to_string(),
                or_dash(row.size_bytes.map(bytes)),
                or_dash(row.disk_bytes.map(bytes)),
                or_dash(row.remote_bytes.map(bytes)),
            ]
        });
        output.result(
            &rows,
            Table::new(["TOPIC", "PARTITIONS", "REPLICAS", "SIZE", "ALL REPLICAS", "REMOTE"], cells),
        )?;
        failures.finish()
    }
}
