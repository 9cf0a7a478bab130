//! `plimsoll group reset`

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use clap::{ArgGroup, Args};
use kafka_protocol::ResponseError;
use security::acl::Operation;
use serde::Serialize;
use wire::ids::TopicPartition;

use super::{refuse_active, rehearse, saved, subject, warn_of_hidden_offsets};
use crate::client::{Admin, Committed, Group, GroupKind, Isolation, only};
use crate::commands::position::{self, Position};
use crate::commands::{arguments, now_ms, topic};
use crate::terminal::{Consent, Failures, Output, Table, count, or_dash};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("target").required(true))]
pub struct Reset {
    /// The group. With --topic or --from-file, one that does not exist is created as a consumer group.
    group: String,
    /// Go to start, end, an offset, an age such as 2h, or a time such as 2030-01-31T18:00:00, @1896112800 or
    /// @1896112800000ms. A time is in UTC unless it ends in a time zone offset such as +09:00.
    #[arg(long, group = "target", value_name = "POSITION")]
    to: Option<Position>,
    /// Go forward by this many offsets, or back if it is negative.
    #[arg(long, group = "target", value_name = "N", allow_negative_numbers = true)]
    shift: Option<i64>,
    /// Go to the offsets in a file: the output of `group describe --json`, or lines of TOPIC,PARTITION,OFFSET.
    #[arg(long, group = "target", value_name = "FILE", conflicts_with = "partition")]
    from_file: Option<PathBuf>,
    /// Reset these topics, separated by commas. The default is every partition in which the group has an offset.
    #[arg(short, long, value_delimiter = ',', value_parser = arguments::topic)]
    topic: Vec<String>,
    /// Reset only these partitions of them, separated by commas.
    #[arg(short, long, requires = "topic", value_name = "N", value_delimiter = ',', value_parser = arguments::index)]
    partition: Vec<i32>,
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
    old_offset: Option<i64>,
    new_offset: i64,
    is_reset: bool,
}

type Offsets = BTreeMap<TopicPartition, Committed>;

impl Reset {
    pub(super) async fn run(self, admin: &Admin, output: Output) -> anyhow::Result<()> {
        let (group, present) = self.find(admin).await.with_context(|| subject(&self.group))?;
        refuse_active(&group)?;
        let targets = self.targets(admin, &present, output).await?;
        rehearse(admin, self.consent, (Operation::Read, &group.name), targets.keys()).await?;
        if self.topic.is_empty() && self.from_file.is_none() {
            warn_of_hidden_offsets(admin).await;
        }
        let rows = targets.iter().map(|(name, offset)| Row {
            topic: name.topic.to_string(),
            partition: name.partition,
            old_offset: present.get(name).and_then(|committed| committed.offset),
            new_offset: *offset,
            is_reset: false,
        });
        let mut report = Report { dry_run: self.consent.is_dry_run(), partitions: rows.collect() };
        output.text(Table::new(
            ["PARTITION", "OFFSET", "NEW OFFSET", "EFFECT"],
            report.partitions.iter().map(Row::cells),
        ));

        let mut failures = Failures::default();
        let mut text = String::new();
        if self.consent.confirm(&format!("Reset {}?", subject(&self.group))).await? {
            let reset = failures.keep("", admin.set_group_offsets(&group, &targets).await);
            for (row, name) in report.partitions.iter_mut().zip(targets.keys()) {
                row.is_reset = reset.contains_key(name);
            }
            text = format!("Reset {} of {}.", count(reset.len(), "partition"), subject(&self.group));
        }
        output.result(&report, text)?;
        failures.finish()
    }

    async fn find(&self, admin: &Admin) -> anyhow::Result<(Group, Offsets)> {
        match only(admin.groups([self.group.clone()]).await) {
            Err(error)
                if error.code() == Some(ResponseError::GroupIdNotFound)
                    && (!self.topic.is_empty() || self.from_file.is_some()) =>
            {
                eprintln!("There is no {}, so the reset creates it.", subject(&self.group));
                let group =
                    Group { name: self.group.clone(), kind: GroupKind::Classic, state: "Empty".to_owned() };
                Ok((group, Offsets::new()))
            }
            found => {
                let group = found?;
                let offsets = only(admin.group_offsets(std::slice::from_ref(&group)).await)?;
                Ok((group, offsets))
            }
        }
    }

    /// Computes the new offsets, each within its log's bounds. If any lookup fails, no offset is reset.
    async fn targets(
        &self,
        admin: &Admin,
        present: &Offsets,
        output: Output,
    ) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        let mut targets = self.saved_offsets()?;
        let mut partitions: BTreeSet<_> = targets.keys().cloned().collect();
        if self.from_file.is_none() {
            for name in &self.topic {
                partitions.extend(position::select(&topic::find(admin, name).await?, &self.partition)?);
            }
            if self.topic.is_empty() {
                partitions.extend(present.keys().cloned());
            }
        }
        ensure!(
            !partitions.is_empty(),
            "{} has no offsets: name its topics with --topic",
            subject(&self.group)
        );

        let mut failures = Failures::default();
        let bounds = failures.keep("", admin.bounds(partitions, Isolation::ReadUncommitted).await);
        if let Some(position) = self.to {
            position.check_offset(&bounds).context("nothing was changed")?;
            position.doubt(now_ms()).iter().for_each(|doubt| output.text(doubt));
            targets = failures.keep("", position.offsets(admin, &bounds).await);
        }
        let mut clamped = Failures::default();
        for (name, range) in &bounds {
            if let Some(shift) = self.shift {
                let offset = present.get(name).and_then(|committed| committed.offset);
                let offset = failures.check(name, offset.ok_or("the group has no offset to shift"));
                targets.extend(offset.map(|offset| (name.clone(), offset.saturating_add(shift))));
            }
            let Some(target) = targets.get_mut(name) else { continue };
            if *target > range.end && self.from_file.is_some() {
                failures.add(name, "the saved offset is beyond the end, so it is not of this log");
            } else if *target > range.end {
                clamped.add(name, "the offset is beyond the end, so the group goes to the end");
            } else if *target < range.start {
                clamped.add(name, "the offset is before the start, so the group goes to the start");
            }
            *target = position::clamp(*target, range);
        }
        failures.finish().context("nothing was changed")?;
        clamped.lines().iter().for_each(|line| output.text(line));
        Ok(targets)
    }

    /// The offsets of `--from-file` in the selected topics. There are none without that option.
    fn saved_offsets(&self) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        let Some(path) = &self.from_file else { return Ok(BTreeMap::new()) };
        let mut offsets = saved::read(path).with_context(|| format!("reading {}", path.display()))?;
        offsets
            .retain(|name, _| self.topic.is_empty() || self.topic.iter().any(|it| it == name.topic.as_str()));
        for topic in &self.topic {
            let has_offsets = offsets.keys().any(|name| name.topic.as_str() == topic);
            ensure!(has_offsets, "{} has no offsets in topic {topic}", path.display());
        }
        Ok(offsets)
    }
}

impl Row {
    fn cells(&self) -> [String; 4] {
        let effect = match self.old_offset.map(|old| self.new_offset - old) {
            None | Some(0) => "-".to_owned(),
            Some(change @ 1..) => format!("skips {}", count(change, "record")),
            Some(change) => format!("reads {} again", count(-change, "record")),
        };
        [
            format!("{}-{}", self.topic, self.partition),
            or_dash(self.old_offset),
            self.new_offset.to_string(),
            effect,
        ]
    }
}
