//! `plimsoll topic trim`

mod policy;

use std::collections::BTreeMap;

use anyhow::{Context as _, bail, ensure};
use clap::{ArgGroup, Args};
use security::acl::Operation;
use serde::Serialize;
use wire::ids::TopicPartition;

use crate::client::{Admin, Guarded, Lookup, Topic};
use crate::commands::position::{self, Bounds, Position};
use crate::commands::{arguments, now_ms};
use crate::loss::{Inventory, Loss};
use crate::terminal::{Consent, Failures, Output, count, printable};
use policy::PolicyChange;

type Offsets = BTreeMap<TopicPartition, i64>;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true))]
pub struct Trim {
    /// The topic.
    #[arg(value_parser = arguments::topic)]
    topic: String,
    /// Delete the records before an offset, an age such as 2h, a time such as 2030-01-31T18:00:00, @1896112800 or
    /// @1896112800000ms, or end. A time is in UTC unless it ends in a time zone offset such as +09:00.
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
    /// Trim a topic that is only compacted, so that keys without a newer record disappear. Its cleanup.policy has
    /// delete for a moment, and is put back.
    #[arg(long)]
    allow_compacted: bool,
    /// Delete nothing if that would be more than this many records.
    #[arg(long, value_name = "N")]
    max_records: Option<u64>,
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
        admin.rehearse(self.consent, Operation::Delete, Guarded::Topic(&self.topic)).await?;
        let policy = PolicyChange::for_topic(admin, &self.topic).await?;
        if let Some(policy) = &policy {
            ensure!(
                self.allow_compacted,
                "topic {} is only compacted, so trimming it loses keys: that needs --allow-compacted",
                self.topic
            );
            policy.validate(admin).await?;
        }

        let mut failures = Failures::default();
        let (limits, loss) = self.plan(admin, &topic, &mut failures).await?;
        let mut report = Report { dry_run: self.consent.is_dry_run(), loss, trimmed: Vec::new() };
        if limits.is_empty() {
            output.result(&report, if failures.is_empty() { "No records to delete." } else { "" })?;
            return failures.finish();
        }

        output.text(&report.loss);
        report.loss.ensure_within(self.max_records)?;
        if let Some(policy) = &policy {
            output.text("The topic's cleanup policy and retention are changed for a moment. Only a killed command leaves them so.");
            output.text(&policy.undo);
        }
        let mut text = String::new();
        if self.consent.confirm(&format!("Delete {} of {}?", report.loss.amount(), self.topic)).await? {
            // DeleteRecords identifies the topic by name, so check that it was not recreated during the
            // confirmation prompt.
            ensure!(
                super::find(admin, &self.topic).await?.id == topic.id,
                "nothing was deleted: topic {} was deleted and created again",
                self.topic
            );
            ensure!(
                policy.is_none() || PolicyChange::for_topic(admin, &self.topic).await? == policy,
                "nothing was deleted: the configs of topic {} have changed since the plan",
                self.topic
            );
            let deletion = delete(admin, &limits, &mut failures);
            report.trimmed = match &policy {
                Some(policy) => policy.around(admin, deletion).await?,
                None => deletion.await,
            };
            text = format!("Trimmed {} of {}.", count(report.trimmed.len(), "partition"), self.topic);
        }
        output.result(&report, text)?;
        failures.finish()
    }

    /// Returns the new start offset of each partition that has records to delete, and the loss. A partition whose
    /// offsets are unknown is a failure, and is left alone.
    async fn plan(
        &self,
        admin: &Admin,
        topic: &Topic,
        failures: &mut Failures,
    ) -> anyhow::Result<(Offsets, Loss)> {
        let indexes: Vec<_> =
            self.offsets.iter().map(|(index, _)| *index).chain(self.partition.clone()).collect();
        let inventory = Inventory::of(admin, position::select(topic, &indexes)?).await;
        let bounds = failures.keep("", inventory.bounds());

        let named = self.offsets.iter().map(|(index, at)| (TopicPartition::new(&self.topic, *index), *at));
        let mut limits = match self.before {
            Some(position) => {
                position.check_offset(&bounds)?;
                failures.keep("", position.offsets(admin, &bounds).await)
            }
            None => named.collect(),
        };
        if self.consumed {
            for (name, consumed) in self.consumed_offsets(&bounds, &inventory)? {
                limits.entry(name).and_modify(|limit| *limit = consumed.min(*limit)).or_insert(consumed);
            }
        }
        let limits = effective_limits(&bounds, limits)?;
        if matches!(self.before, Some(Position::Time(_))) {
            check_timestamps(admin, &limits).await?;
        }
        let loss = inventory.loss(limits.iter().map(|(name, limit)| (name.clone(), 0..*limit)));
        Ok((limits, loss))
    }

    fn consumed_offsets(&self, bounds: &Bounds, inventory: &Inventory) -> anyhow::Result<Offsets> {
        let unknown = inventory.unknown_groups();
        ensure!(
            unknown.is_empty() || !self.group.is_empty(),
            "nothing was deleted, because not every group's offsets are known. Name the groups with --group, or \
             repair this:\n  {}",
            unknown.lines().join("\n  ")
        );

        let mut limits = BTreeMap::new();
        for name in bounds.keys() {
            let mut offsets: BTreeMap<_, _> = inventory.readers().offsets(name).collect();
            if let Some(group) = self.group.iter().find(|group| !offsets.contains_key(group.as_str())) {
                bail!("group {} has no known offsets in topic {}", printable(group), self.topic);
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

/// Keeps the limits that delete records. Fails if one is beyond its log's end.
fn effective_limits(bounds: &Bounds, limits: Offsets) -> anyhow::Result<Offsets> {
    let mut effective = Offsets::new();
    for (name, limit) in limits {
        let Some(range) = bounds.get(&name) else { continue };
        ensure!(
            limit <= range.end,
            "nothing was deleted: {name} ends at offset {}, before {limit}",
            range.end
        );
        if limit > range.start {
            effective.insert(name, limit);
        }
    }
    Ok(effective)
}

/// Fails if the newest record before a limit has no timestamp. A search by time skips such records, however new.
async fn check_timestamps(admin: &Admin, limits: &Offsets) -> anyhow::Result<()> {
    let newest = limits.iter().map(|(name, limit)| (name.clone(), limit - 1)).collect();
    for (name, has_timestamp) in admin.have_timestamps(&newest).await {
        // A user who may delete records need not be allowed to read them.
        ensure!(
            has_timestamp.unwrap_or(true),
            "nothing was deleted: {name} has records without a timestamp, whose age is unknown; trim it by offset"
        );
    }
    Ok(())
}

/// Deletes the records before `limits`, and returns the partitions whose leaders have done so.
async fn delete(admin: &Admin, limits: &Offsets, failures: &mut Failures) -> Vec<Trimmed> {
    let results = admin.delete_records(limits).await;
    // A leader deletes at once and then waits for its followers, so a failed request may have deleted everything.
    let failed = results.iter().filter(|(_, result)| result.is_err()).map(|(name, _)| name.clone());
    let starts = admin.list_offsets(failed, Lookup::Start).await;

    let mut trimmed = Vec::new();
    for ((name, result), limit) in results.into_iter().zip(limits.values()) {
        let mut done = |start_offset| trimmed.push(Trimmed { partition: name.partition, start_offset });
        match (result, starts.get(&name)) {
            (Ok(start_offset), _) => done(start_offset),
            (Err(error), Some(Ok(start_offset))) if start_offset >= limit => {
                done(*start_offset);
                failures.add(
                    &name,
                    format_args!("the records are deleted, but not every replica has confirmed it: {error}"),
                );
            }
            (Err(error), Some(Ok(_))) if !error.may_have_taken_effect() => failures.add(&name, error),
            (Err(error), _) => {
                failures.add(&name, format_args!("the records may have been deleted: {error}"))
            }
        }
    }
    trimmed
}
