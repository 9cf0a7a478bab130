//! Applies a remedy suggested by `plimsoll log-dirs --advise`, and checks that it frees the promised space.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use quotafs::Size;
use serde::Deserialize;

use super::Injector;
use super::remedy::{Assignment, Remedy, StartOffset};
use super::segments::{self, Measure, Segments};
use crate::cluster::Disk;
use crate::plan::action::{RISKS, TopicAction};
use crate::wait::{self, Probe};

const LISTING_INTERVAL: Duration = Duration::from_millis(500);

/// The risk levels at which the data loss checker cannot tell which records a suggested remedy deletes. Remedies at
/// these levels are applied only to topics that are not checked for data loss.
const RISKS_FOR_UNCHECKED_TOPICS: [&str; 2] = ["removed_segments", "whole_topic"];

#[derive(Deserialize)]
struct Advice {
    directories: Vec<Directory>,
}

#[derive(Deserialize)]
struct Directory {
    path: PathBuf,
    options: Vec<Suggestion>,
}

#[derive(Deserialize)]
struct Suggestion {
    risk: String,
    topic: String,
    description: String,
    command: String,
    freed_bytes: u64,
}

impl Injector<'_> {
    /// Applies the first option suggested by `log-dirs --advise` whose risk is at least `least_risk`.
    pub(super) fn follow_advice(&mut self, id: i32, least_risk: &str) -> anyhow::Result<()> {
        let Some((path, option)) = self.poll_until_found(|| self.choose(id, least_risk))? else {
            self.notes.push(format!("node {id} has no such advice"));
            return Ok(());
        };
        let summary = format!("{:?}, which is to free {}", option.description, Size(option.freed_bytes));
        self.take(id, &path, &option).with_context(|| format!("the advice {summary}"))?;
        self.notes.push(format!("followed {summary}"));
        Ok(())
    }

    fn choose(&self, id: i32, least_risk: &str) -> anyhow::Result<Option<(PathBuf, Suggestion)>> {
        let output = self.cluster.find(id)?.log_dirs(&["--advise"])?;
        let advice: Advice = serde_json::from_slice(&output).context("reading the advice")?;
        let is_acceptable = |option: &Suggestion| {
            let risk = option.risk.as_str();
            RISKS.iter().skip_while(|risk| **risk != least_risk).any(|allowed| *allowed == risk)
                && (!RISKS_FOR_UNCHECKED_TOPICS.contains(&risk)
                    || self.unchecked_topics.contains(&option.topic))
        };
        Ok(advice
            .directories
            .into_iter()
            .find_map(|directory| Some((directory.path, directory.options.into_iter().find(is_acceptable)?))))
    }

    fn take(&mut self, id: i32, path: &Path, option: &Suggestion) -> anyhow::Result<()> {
        let remedy =
            Remedy::parse(&option.command).with_context(|| format!("reading `{}`", option.command))?;
        let before = segments::list(self.directory_at(id, path)?, &option.topic, Measure::DiskUsage)?;
        match &remedy {
            Remedy::Reassign(assignment) => self.reassign(assignment)?,
            // Run the suggested command directly. Cancelling a move deletes no records, so the data loss checker need
            // not know about it.
            Remedy::CancelMove(partition) => {
                self.cluster.find(id)?.plimsoll(&["partition", "cancel"], &["--", partition])?;
            }
            Remedy::Configure { topic, settings } => {
                self.on_topic(&TopicAction::Configure(settings.clone()), topic, &[])?;
            }
            Remedy::DeleteRecords { offsets, is_compacted } => {
                if *is_compacted {
                    let settings = [
                        ("cleanup.policy", "compact,delete"),
                        ("retention.ms", "-1"),
                        ("retention.bytes", "-1"),
                    ];
                    self.configure(&option.topic, &settings)?;
                }
                for start in offsets {
                    if option.risk == "consumed_records" {
                        self.ensure_consumed(start)?;
                    }
                    self.retry(|operator| {
                        operator.delete_records(&start.topic, start.partition, start.offset)
                    })?;
                }
                if *is_compacted {
                    self.configure(&option.topic, &[("cleanup.policy", "compact")])?;
                }
            }
            Remedy::DeleteTopic(topic) => self.on_topic(&TopicAction::Delete, topic, &[])?,
            Remedy::ConfirmRemoval => self.confirm_removal(id)?,
        }

        // Check the freed space, except for `ConfirmRemoval`: its segment files are already unlinked, so they
        // cannot be listed and measured.
        if remedy != Remedy::ConfirmRemoval {
            self.wait_until_freed(self.directory_at(id, path)?, option, &before)?;
        }
        if let Remedy::DeleteTopic(topic) = &remedy {
            self.notes.push(format!("{topic} stays deleted until a `recreate-topic`"));
        }
        Ok(())
    }

    fn configure(&mut self, topic: &str, settings: &[(&str, &str)]) -> anyhow::Result<()> {
        let settings = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        self.on_topic(&TopicAction::Configure(settings.collect()), topic, &[])
    }

    fn directory_at(&self, id: i32, path: &Path) -> anyhow::Result<&Disk> {
        self.cluster.find(id)?.directory(path).with_context(|| format!("node {id} has no {}", path.display()))
    }

    /// Moves a partition by sending the same requests as `plimsoll partition move`, in the same order.
    fn reassign(&self, assignment: &Assignment) -> anyhow::Result<()> {
        let Assignment { topic, partition, replicas, directory: (id, path) } = assignment;
        // Ignore the error: a broker that does not host the replica yet rejects the request, but remembers the
        // preferred log directory.
        let _ = self.cluster.operator().move_replicas(*id, topic, vec![*partition], path);
        self.retry(|operator| operator.reassign(topic, *partition, replicas))?;
        self.retry(|operator| operator.move_replicas(*id, topic, vec![*partition], path))
    }

    fn ensure_consumed(&self, start: &StartOffset) -> anyhow::Result<()> {
        let StartOffset { topic, partition, offset } = start;
        for group in &self.groups {
            let offsets = self.retry(|operator| operator.committed_offsets(group, topic))?;
            let Some(committed) = offsets.get(partition) else { continue };
            ensure!(
                committed >= offset,
                "it deletes {topic}-{partition} up to offset {offset}, but {group} has committed only {committed}"
            );
        }
        Ok(())
    }

    /// Waits until at least half of the advised space is freed. The margin allows for concurrent changes to the
    /// logs.
    fn wait_until_freed(&self, disk: &Disk, option: &Suggestion, before: &Segments) -> anyhow::Result<()> {
        let expected = option.freed_bytes.min(before.values().sum()) / 2;
        Ok(wait::until(self.timeout, || {
            // Poll slowly, because each listing spawns a process.
            wait::pause(LISTING_INTERVAL);
            let now = segments::list(disk, &option.topic, Measure::DiskUsage)?;
            let shrinkage =
                before.iter().map(|(key, bytes)| bytes.saturating_sub(*now.get(key).unwrap_or(&0)));
            let freed: u64 = shrinkage.sum();
            Ok(Probe::holds(freed >= expected, || format!("it has freed {} of {}", Size(freed), disk.name)))
        })?)
    }
}
