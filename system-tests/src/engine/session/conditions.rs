//! Evaluates the conditions of `wait` and `expect` steps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context as _;

use super::Session;
use crate::clients::Offsets;
use crate::cluster::Cluster;
use crate::engine::workloads::has_acknowledged;
use crate::plan::Condition;
use crate::plan::action::Disks;
use crate::wait::{self, Probe};

/// The least time that one run of a script gets, so that a short timeout means few attempts.
const SCRIPT_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// A snapshot taken when a `wait` or `expect` step begins. Conditions such as "100 more records are acknowledged" are
/// evaluated relative to it.
#[derive(Default)]
struct Baseline {
    nodes: Vec<i32>,
    acknowledged: u64,
    last_offsets: BTreeMap<i32, i64>,
    /// The input topic offsets that the applications must reach, one entry per output check.
    goals: Vec<Offsets>,
}

impl Session<'_> {
    pub(super) fn wait_for(&mut self, condition: &Condition, timeout: Duration) -> anyhow::Result<()> {
        let baseline = self.baseline(condition, timeout)?;
        self.wait(timeout, |session| session.probe(condition, &baseline, timeout))
    }

    pub(super) fn expect(
        &mut self,
        condition: &Condition,
        duration: Duration,
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let baseline = self.baseline(condition, timeout)?;
        // Fail immediately if the condition is false. Retry only if it could not be evaluated, for example because a
        // broker did not respond.
        let check = |session: &mut Self| {
            session.wait(timeout, |session| {
                Ok(match session.probe(condition, &baseline, timeout)? {
                    Probe::NotYet(found) => Probe::Hopeless(found),
                    probe => probe,
                })
            })
        };
        if matches!(condition, Condition::Progress(..)) {
            self.sleep(duration, Self::check_processes)?;
            return check(self);
        }
        self.sleep(duration, check)
    }

    /// Polls `probe` until it is ready. Fails immediately if a node or an application fails.
    pub(super) fn wait<T>(
        &mut self,
        timeout: Duration,
        mut probe: impl FnMut(&mut Self) -> anyhow::Result<Probe<T>>,
    ) -> anyhow::Result<T> {
        wait::until(timeout, || {
            self.context.recorder().keep_alive();
            let probe = probe(self);
            if let Err(failure) = self.check_processes() {
                return Ok(Probe::Ready(Err(failure)));
            }
            Ok(match probe? {
                Probe::Ready(value) => Probe::Ready(Ok(value)),
                Probe::NotYet(found) => Probe::NotYet(found),
                Probe::Hopeless(reason) => Probe::Hopeless(reason),
            })
        })?
    }

    fn baseline(&mut self, condition: &Condition, timeout: Duration) -> anyhow::Result<Baseline> {
        let nodes =
            condition.nodes().map(|nodes| self.injector.resolve(nodes)).transpose()?.unwrap_or_default();
        let mut baseline = Baseline { nodes, ..Baseline::default() };
        match condition {
            Condition::Progress(topic, _) => {
                baseline.acknowledged = self.producers(topic)?.acknowledged();
            }
            Condition::CaughtUp(group) => {
                let consumer = self.plan.consumers.iter().find(|consumer| consumer.group == *group);
                let topic = &consumer.context("it is not defined")?.topic;
                baseline.last_offsets = match self.written.get(topic) {
                    Some(Some(written)) => {
                        let offsets = written.sent.iter().filter(|sent| written.is_committed(sent));
                        offsets
                            .filter_map(|sent| Some((sent.partition, sent.offset()?)))
                            .collect::<BTreeSet<_>>()
                            .into_iter()
                            .collect()
                    }
                    _ => self.producers(topic)?.last_offsets(),
                };
            }
            Condition::Output(name, _) | Condition::Finished(name) => _ = self.application(name)?,
            Condition::Processed(topic) => {
                let goals = self.auditors_of(topic).map(|auditor| auditor.goal(timeout));
                baseline.goals = goals.collect::<anyhow::Result<_>>()?;
            }
            Condition::Exited(_) => self.expected_exits.clone_from(&baseline.nodes),
            _ => {}
        }
        Ok(baseline)
    }

    fn probe(
        &mut self,
        condition: &Condition,
        baseline: &Baseline,
        timeout: Duration,
    ) -> anyhow::Result<Probe<()>> {
        let ids = &baseline.nodes;
        match condition {
            Condition::InSync(topic) => {
                self.partitions(topic.as_deref(), |partition| self.is_in_sync(partition))
            }
            Condition::HasLeader(topic) => {
                self.partitions(topic.as_deref(), |partition| self.is_led(partition))
            }
            Condition::NoLeader(topic) => self.partitions(topic.as_deref(), |partition| !partition.is_led()),
            Condition::LeadsNothing(_, topic) => self.partitions(topic.as_deref(), |partition| {
                !partition.is_led() || partition.leader.is_none_or(|leader| !ids.contains(&leader))
            }),
            Condition::OutOfSync(_, topic) => self.partitions(topic.as_deref(), |partition| {
                !partition.in_sync.iter().any(|id| ids.contains(id))
            }),
            Condition::Partitions(topic, state) => {
                self.partitions(Some(topic), |partition| state.matches(partition))
            }
            // Also count a leaderless partition as full, because that is how a full disk shows on Apache Kafka, which
            // reports no directory states.
            Condition::Full(topic) => self.partitions(Some(topic), |partition| {
                !partition.is_led()
                    || partition.replicas.iter().all(|id| self.is_saturated(*id, topic, partition))
            }),
            Condition::HasSpace(topic) => self.partitions(Some(topic), |partition| {
                self.is_in_sync(partition)
                    && !partition.replicas.iter().any(|id| self.is_saturated(*id, topic, partition))
            }),
            Condition::Healthy(_) => every(ids, |id| {
                let health = self.cluster().find(id)?.health()?;
                Ok(if health.starts_with("HTTP/1.1 200") { None } else { Some(format!("reports {health}")) })
            }),
            Condition::OnDisk(_, disks, script) => every(ids, |id| {
                let node = self.cluster().find(id)?;
                let failure = self
                    .injector
                    .disks(id, *disks)?
                    .into_iter()
                    .find_map(|disk| node.run_on(disk, script, timeout.max(SCRIPT_TIMEOUT_MIN)).err());
                Ok(failure.map(|error| format!("reports: {error:#}")))
            }),
            Condition::QuorumInSync => self.quorum_in_sync(),
            Condition::Directory(state, _, index) => {
                every(ids, |id| self.directory_problem(id, *index, state))
            }
            Condition::UsedBelow(_, disks, bytes) => every(ids, |id| self.usage_problem(id, *disks, *bytes)),
            Condition::Progress(topic, records) => {
                Ok(has_acknowledged(self.producers(topic)?, baseline.acknowledged + records))
            }
            Condition::CaughtUp(group) => self.has_read(group, &baseline.last_offsets),
            Condition::Commits { group, topic } => {
                self.injector.cluster.operator().commit_offsets(group, (topic, 1), 0, "")?;
                Ok(Probe::Ready(()))
            }
            Condition::NoOffsets { group, topic } => {
                let offsets = self.injector.cluster.operator().committed_offsets(group, topic)?;
                Ok(Probe::holds(offsets.is_empty(), || format!("it has the offsets {offsets:?}")))
            }
            Condition::Running(_) => every(ids, |id| {
                let node = self.injector.cluster.find(id)?;
                match self.injector.process_state(node) {
                    "running" => Ok((self.injector.cluster.operator().brokers_known_to(id)? == 0)
                        .then(|| "is starting".into())),
                    state => Ok(Some(format!("is {state}"))),
                }
            }),
            Condition::Exited(_) => {
                every(ids, |id| Ok((!self.injector.accept_exit(id)?).then(|| "has not exited".into())))
            }
            Condition::Log(_, text) => every(ids, |id| {
                Ok((!self.injector.cluster.find(id)?.log().contains(text))
                    .then(|| "has not logged it".into()))
            }),
            Condition::Output(name, text) => {
                let program = self.application(name)?;
                let has_exited = program.has_ended()?;
                Ok(match program.output()?.contains(text) {
                    false if has_exited => Probe::Hopeless("it exited without printing that".into()),
                    found => Probe::holds(found, || "it has not printed that".into()),
                })
            }
            Condition::Finished(name) => self.has_finished(name),
            Condition::Written(topic, records) => Ok(self.feeder(topic)?.has_written(*records)),
            Condition::Processed(topic) => self.has_processed(topic, &baseline.goals),
            Condition::Injected(requests) => {
                let (fault, hits) =
                    self.injector.cluster.client_fault_hits().pop().context("there is no client fault")?;
                Ok(Probe::holds(hits >= u64::from(*requests), || format!("{fault} has affected {hits}")))
            }
            Condition::Command(command) => Ok(match self.run_command(command, timeout) {
                Ok(Ok(())) => Probe::Ready(()),
                Ok(Err(failure)) => Probe::NotYet(format!("{failure:#}")),
                Err(error) => Probe::Hopeless(format!("{error:#}")),
            }),
        }
    }

    pub(super) fn has_read(&self, group: &str, goal: &BTreeMap<i32, i64>) -> anyhow::Result<Probe<()>> {
        let read = self.groups.get(group).context("it is not running")?.last_offsets();
        let is_read = goal.iter().all(|(partition, offset)| read.get(partition) >= Some(offset));
        Ok(Probe::holds(is_read, || format!("it has read up to the offsets {read:?} of {goal:?}")))
    }

    fn quorum_in_sync(&self) -> anyhow::Result<Probe<()>> {
        let cluster = &self.injector.cluster;
        for node in cluster.nodes() {
            if let Some(state) = node.controller_state().filter(|state| state != "online") {
                return Ok(Probe::NotYet(format!("the controller of node {} is {state}", node.id)));
            }
        }
        let lagging = cluster.operator().quorum()?.lagging;
        Ok(Probe::holds(lagging.is_empty(), || format!("the voters {lagging:?} lag")))
    }

    fn directory_problem(
        &self,
        id: i32,
        index: Option<usize>,
        wanted: &str,
    ) -> anyhow::Result<Option<String>> {
        let reported = Cluster::states_at(self.injector.cluster.find(id)?.address.ip());
        let disks = self.injector.disks(id, index.map_or(Disks::Logs, Disks::Index))?;
        let states = disks.iter().map(|disk| {
            let state = reported.iter().find(|(path, _)| path == disk.path());
            state
                .map(|(_, state)| state.as_str())
                .with_context(|| format!("node {id} reports no state for {}", disk.name))
        });
        let states = states.collect::<anyhow::Result<Vec<_>>>()?;
        let holds = if wanted == "online" {
            states.iter().all(|state| *state == wanted)
        } else {
            states.contains(&wanted)
        };
        Ok((!holds).then(|| format!("reports {}", states.join(", "))))
    }

    fn usage_problem(&self, id: i32, disks: Disks, limit: u64) -> anyhow::Result<Option<String>> {
        for disk in self.injector.disks(id, disks)? {
            let used = disk.usage()?.used_bytes;
            if used >= limit {
                return Ok(Some(format!("uses {} of {}", quotafs::Size(used), disk.name)));
            }
        }
        Ok(None)
    }
}

/// Calls `problem` for each node, and returns `Ready` if it finds no problem on any node.
fn every(
    ids: &[i32],
    mut problem: impl FnMut(i32) -> anyhow::Result<Option<String>>,
) -> anyhow::Result<Probe<()>> {
    for id in ids {
        if let Some(problem) = problem(*id)? {
            return Ok(Probe::NotYet(format!("node {id} {problem}")));
        }
    }
    Ok(Probe::Ready(()))
}
