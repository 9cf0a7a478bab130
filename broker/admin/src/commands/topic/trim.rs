//! `plimsoll topic trim`

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use clap::{ArgGroup, Args};
use serde::Serialize;
use wire::ids::TopicPartition;

use crate::client::{Admin, Isolation, Resource, only};
use crate::commands::loss::Loss;
use crate::commands::position::{self, Bounds, Position};
use crate::commands::readers::Readers;
use crate::commands::{arguments, now_ms};
use crate::terminal::{Consent, Failures, Output, count, printable};

const POLICY: &str = "cleanup.policy";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true))]
pub struct Trim {
    /// The topic.
    #[arg(value_parser = arguments::topic)]
    topic: String,
    /// Delete the records before an offset, an age such as 2h, a time such as 2030-01-31T18:00:00, or end. A time is in
    /// UTC unless it ends in a time zone offset such as +09:00.
    #[arg(long, group = "limit", value_name = "POSITION", conflicts_with_all = ["offsets", "consumed", "group"])]
    before: Option<Position>,
    /// Delete the records before an offset in each of these partitions, such as 0=1200,1=1180.
    #[arg(long, group = "limit", value_name = "PARTITION=OFFSET", value_delimiter = ',')]
    #[arg(value_parser = arguments::partition_offset, conflicts_with = "partition")]
    offsets: Vec<(i32, i64)>,
    /// Delete the records that every group of the topic has read. With --offsets, at most those.
    #[arg(long, group = "limit")]
    consumed: bool,
    /// Count only this group for --consumed. May be repeated.
    #[arg(long, requires = "consumed")]
    group: Vec<String>,
    /// Trim only these partitions, separated by commas.
    #[arg(short, long, value_name = "N", value_delimiter = ',', value_parser = arguments::index)]
    partition: Vec<i32>,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Serialize)]
struct Report {
    dry_run: bool,
    loss: Loss,
    trimmed: Vec<Trimmed>,
}

#[derive(Serialize)]
struct Trimmed {
    partition: i32,
    start_offset: i64,
}

impl Trim {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        ensure!(
            BTreeMap::from_iter(self.offsets.clone()).len() == self.offsets.len(),
            "--offsets names a partition twice"
        );
        ensure!(
            !matches!(self.before, Some(Position::Time(time_ms)) if time_ms > now_ms()),
            "the time of --before is in the future; to delete every record, use --before end"
        );
        let topic = super::find(admin, &self.topic).await?;
        super::refuse_internal(&topic)?;
        self.check_policy(admin).await?;
        let indexes: Vec<_> =
            self.offsets.iter().map(|(index, _)| *index).chain(self.partition.clone()).collect();
        let partitions = position::select(&topic, &indexes)?;

        let mut failures = Failures::default();
        let mut unknown = Failures::default();
        let mut readers = Readers::gather(admin, &mut unknown).await;
        let bounds = failures.keep("", admin.bounds(partitions, Isolation::ReadUncommitted).await);
        readers.discard_past(&bounds);
        let named = self.offsets.iter().map(|(index, at)| (TopicPartition::new(&self.topic, *index), *at));
        let mut limits = match self.before {
            Some(position) => failures.keep("", position.offsets(admin, &bounds).await),
            None => named.collect(),
        };
        if self.consumed {
            for (name, consumed) in self.consumed_offsets(&bounds, &readers, &unknown)? {
                limits.entry(name).and_modify(|limit| *limit = consumed.min(*limit)).or_insert(consumed);
            }
        }
        let deleted = deleted_ranges(&bounds, &limits)?;

        let loss = Loss::new(&deleted, &readers, &unknown);
        let mut report = Report { dry_run: self.consent.is_dry_run(), loss, trimmed: Vec::new() };
        if deleted.is_empty() {
            output.result(&report, "No records to delete.")?;
            return failures.finish();
        }

        output.text(&report.loss);
        let mut text = String::new();
        if self.consent.confirm(&format!("Delete {} of {}?", report.loss.records(), self.topic)).await? {
            // DeleteRecords identifies the topic by name, so check that it was not recreated during the
            // confirmation prompt.
            ensure!(
                super::find(admin, &self.topic).await?.id == topic.id,
                "nothing was deleted: topic {} was deleted and created again",
                self.topic
            );
            let offsets = deleted.into_iter().map(|(name, range)| (name, range.end)).collect();
            for (name, start_offset) in failures.keep("", admin.delete_records(&offsets).await) {
                report.trimmed.push(Trimmed { partition: name.partition, start_offset });
            }
            text = format!("Trimmed {} of {}.", count(report.trimmed.len(), "partition"), self.topic);
        }
        output.result(&report, text)?;
        failures.finish()
    }

    /// Checks that the topic's cleanup policy allows `DeleteRecords`. The broker enforces this too, but checking here
    /// gives a clearer error message and also works in a dry run.
    async fn check_policy(&self, admin: &Admin) -> anyhow::Result<()> {
        let configs = only(admin.configs([Resource::Topic(self.topic.clone())], &[POLICY]).await);
        let policy = configs.ok().and_then(|mut configs| configs.remove(POLICY)?.value).unwrap_or_default();
        ensure!(
            policy.contains("delete") || !policy.contains("compact"),
            "topic {} is only compacted, so it cannot be trimmed: its {POLICY} must include delete",
            self.topic
        );
        Ok(())
    }

    fn consumed_offsets(
        &self,
        bounds: &Bounds,
        readers: &Readers,
        unknown: &Failures,
    ) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        ensure!(
            unknown.is_empty() || !self.group.is_empty(),
            "nothing was deleted, because not every group's offsets are known. Name the groups with --group, or \
             repair this:\n  {}",
            unknown.lines().join("\n  ")
        );

        let mut limits = BTreeMap::new();
        for name in bounds.keys() {
            let mut offsets: BTreeMap<_, _> = readers.offsets(name).collect();
            if let Some(group) = self.group.iter().find(|group| !offsets.contains_key(group.as_str())) {
                anyhow::bail!("group {} has no known offsets in topic {}", printable(group), self.topic);
            }
            offsets.retain(|group, _| self.group.is_empty() || self.group.iter().any(|named| named == group));
            let least = offsets
                .into_values()
                .min()
                .with_context(|| format!("no group reads topic {}", self.topic))?;
            limits.insert(name.clone(), least);
        }
        Ok(limits)
    }
}

/// Returns each partition's offset range to delete: from the log start to its limit. Omits empty ranges.
fn deleted_ranges(bounds: &Bounds, limits: &BTreeMap<TopicPartition, i64>) -> anyhow::Result<Bounds> {
    let mut deleted = Bounds::new();
    for (name, limit) in limits {
        let Some(range) = bounds.get(name) else { continue };
        ensure!(
            *limit <= range.end,
            "nothing was deleted: {name} ends at offset {}, before {limit}",
            range.end
        );
        if *limit > range.start {
            deleted.insert(name.clone(), range.start..*limit);
        }
    }
    Ok(deleted)
}
