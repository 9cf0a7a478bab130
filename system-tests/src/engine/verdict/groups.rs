//! Checks that each consumer group receives every record, and that its committed offsets never move backwards.

use anyhow::{Context as _, ensure};

use crate::check::{self, Finding, Rules};
use crate::clients::workload::{Group, GroupType, History, READS_MAX, Read, RecordId, Written};
use crate::cluster::Cluster;
use crate::engine::TestContext;
use crate::wait::{self, Probe, WaitError};

/// The topic of the committed offsets.
pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// A record, with its partition and offset.
type ExpectedRecord = (RecordId, (i32, i64));

impl TestContext {
    /// Checks a topic like [`Self::verify`], and also checks the consumer `groups` that read it. Each group must
    /// receive every record that the topic still holds, and must not lose any committed offset.
    ///
    /// # Errors
    /// When the topic cannot be read or something is wrong in the history.
    pub fn verify_with_groups(
        &self,
        cluster: &Cluster,
        written: Written,
        groups: Vec<Group>,
    ) -> anyhow::Result<History> {
        self.verify_delivery(cluster, written, groups, true)
    }

    /// Like [`Self::verify_with_groups`], but tolerates unavailable group coordinators if `is_healthy` is false.
    pub(crate) fn verify_delivery(
        &self,
        cluster: &Cluster,
        written: Written,
        groups: Vec<Group>,
        is_healthy: bool,
    ) -> anyhow::Result<History> {
        // Check for lost records first: data loss would also keep a group from catching up, and is the more useful
        // error.
        let (mut history, rules) = self.read_back(cluster, written, Vec::new())?;
        if groups.is_empty() || rules.removals.lost_until.is_some() {
            return Ok(history);
        }

        let expected =
            check::deliverable(&history, &Rules { now: rules.now + self.timeout, ..rules.clone() });
        let mut members = 0;
        for group in groups {
            let first_member = members;
            members += group.size;
            self.step(&format!("group {} has caught up", group.id), || {
                let mut findings = self.undelivered(&group, expected.clone())?;
                let (read, rewound) = self.stop_group(cluster, group, &history.topic, is_healthy)?;
                history
                    .read
                    .extend(read.into_iter().map(|read| Read { reader: read.reader + first_member, ..read }));

                // Check the history again, now that it includes this group's reads. Keep only `Finding::Anomaly`
                // results: the other findings concern the topic's final contents, which `read_back` has already
                // checked.
                let anomalies = check::findings(&history, &rules).into_iter();
                findings.splice(..0, anomalies.filter(|finding| matches!(finding, Finding::Anomaly(_))));
                findings.extend(rewound);
                self.report(&history.topic, &findings)
            })?;
        }
        Ok(history)
    }

    /// Waits until the group has received the `expected` records, and returns those that it never receives.
    fn undelivered(&self, group: &Group, mut expected: Vec<ExpectedRecord>) -> anyhow::Result<Vec<Finding>> {
        let waited = wait::until(self.timeout, || {
            let last_offsets = group.last_offsets();
            group.inspect(|consumption| {
                expected.retain(|(_, (partition, offset))| !consumption.has_read(*partition, *offset));
            });
            // Stop waiting for records that the group has read past, unless it is a share group, which can receive
            // records out of order.
            let may_arrive = |(_, (partition, offset)): &ExpectedRecord| {
                group.group_type == GroupType::Share || last_offsets.get(partition) < Some(offset)
            };
            Ok(Probe::holds(!expected.iter().any(may_arrive), String::new))
        });
        match waited {
            Ok(()) | Err(WaitError::TimedOut { .. }) => {}
            Err(error) => return Err(error.into()),
        }

        let undelivered = expected.into_iter().map(|(record, (partition, offset))| Finding::Undelivered {
            group: group.id.clone(),
            record,
            partition,
            offset,
        });
        Ok(undelivered.collect())
    }

    /// Stops a group. Returns what its members read, and any committed offsets that moved backwards.
    fn stop_group(
        &self,
        cluster: &Cluster,
        group: Group,
        topic: &str,
        is_healthy: bool,
    ) -> anyhow::Result<(Vec<Read>, Vec<Finding>)> {
        let id = group.id.clone();
        // Members commit only twice a second. Wait for that, because the commit of a leaving member is not recorded,
        // and could replace an offset that the broker has stored wrongly.
        if is_healthy && group.group_type != GroupType::Share && group.count() > 0 {
            let has_committed = || group.inspect(|it| it.commits.iter().any(|commit| commit.is_acknowledged));
            wait::until(self.timeout, || {
                if let Some(partition) = group.inspect(|it| it.uncommitted()) {
                    return Ok(Probe::NotYet(format!(
                        "it has not committed its reads of partition {partition}"
                    )));
                }
                Ok(Probe::holds(has_committed(), || "it has committed nothing".into()))
            })?;
        }
        let consumption = group.finish();
        ensure!(
            !consumption.is_full(),
            "the history of group {id} has reached its limit of {READS_MAX} reads"
        );
        let read: Vec<_> = consumption.reads().collect();
        if consumption.commits.is_empty() || self.removals(cluster, OFFSETS_TOPIC).lost_until.is_some() {
            return Ok((read, Vec::new()));
        }

        let operator = cluster.operator();
        let fetch =
            || wait::until(self.timeout, || Ok(Probe::Ready(operator.committed_offsets(&id, topic)?)));
        let fetched = is_healthy.then(fetch).transpose().context("fetching its committed offsets")?;
        let rewound =
            check::rewound(&id, &consumption.commits, &consumption.resumptions, &read, fetched.as_ref());
        Ok((read, rewound))
    }
}
