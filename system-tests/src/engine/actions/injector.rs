//! Applies actions to a cluster, and tracks the faults that they leave in effect.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use quotafs::Size;

use crate::clients::operator::NewTopic;
use crate::cluster::{Cluster, Disk, Node, is_blocking, tail};
use crate::plan::action::{Action, Disks, Nodes};
use crate::wait::{self, Probe};

/// The log lines shown for a node that exited.
const LOG_TAIL_LINES: usize = 12;

pub(crate) struct Injector<'a> {
    pub(crate) cluster: &'a mut Cluster,
    /// How long to wait or retry when an action depends on the cluster, such as an admin request or a leader
    /// election.
    pub(crate) timeout: Duration,
    /// The definitions from which topics are recreated.
    pub(super) topics: Vec<NewTopic>,
    /// The topics that do not exist now.
    pub(crate) deleted_topics: BTreeSet<String>,
    /// The topics whose records are not checked for loss, and so may be deleted.
    pub(crate) unchecked_topics: Vec<String>,
    /// The consumer groups whose committed offsets are used to verify `log-dirs --advise` suggestions that claim
    /// to delete only consumed records.
    pub(crate) groups: Vec<String>,
    /// Messages from the latest actions that have not been printed yet.
    pub(crate) notes: Vec<String>,
    pub(super) states: BTreeMap<i32, NodeState>,
    /// The initial size of each disk, by node and name.
    sizes: BTreeMap<(i32, String), u64>,
    previous: Vec<i32>,
}

/// The faults injected into a node that the runner must track itself, because they cannot be queried.
#[derive(Debug, Default)]
pub(super) struct NodeState {
    /// Why the node is down, such as `killed`.
    pub(super) down: Option<&'static str>,
    /// Whether a disk has failed while the current process was running. If so, the process may exit without failing
    /// the test.
    pub(super) may_exit: bool,
    /// A disk has failed in a way that only a restart recovers from.
    pub(super) needs_restart: bool,
    /// Files were deleted and not restored.
    pub(super) lost_files: bool,
    /// The PID of the broker that was running when its files were deleted. The files can be restored only while that
    /// process keeps them open.
    pub(super) lost_files_open_in: Option<u32>,
    pub(super) clock_ahead_s: i64,
    /// The latest copy of each disk, by name.
    pub(super) copies: BTreeMap<String, Disk>,
    /// The faults applied to the node's disks, as pairs of a disk name and a label such as `filled`.
    pub(super) marks: BTreeSet<(String, &'static str)>,
}

impl<'a> Injector<'a> {
    pub(crate) fn new(
        cluster: &'a mut Cluster,
        topics: Vec<NewTopic>,
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let disks = cluster.nodes().iter().flat_map(|node| node.disks().map(|disk| (node.id, disk)));
        let sizes = disks.map(|(id, disk)| Ok(((id, disk.name.clone()), disk.usage()?.size_bytes)));
        let sizes = sizes.collect::<anyhow::Result<_>>()?;
        Ok(Self {
            cluster,
            timeout,
            topics,
            deleted_topics: BTreeSet::new(),
            unchecked_topics: Vec::new(),
            groups: Vec::new(),
            notes: Vec::new(),
            states: BTreeMap::new(),
            sizes,
            previous: Vec::new(),
        })
    }

    pub(crate) fn apply(&mut self, action: &Action) -> anyhow::Result<()> {
        let ids = match action.nodes() {
            Some(nodes) => self.resolve(nodes)?,
            None => self.cluster.nodes().iter().map(|node| node.id).collect(),
        };
        self.observe_rules();
        let result = match action {
            Action::Disk(action, _, disks) => {
                ids.iter().try_for_each(|id| self.on_disks(action, *id, *disks))
            }
            Action::Node(action, _) => self.on_nodes(*action, &ids),
            Action::Topic(action, topic) => self.on_topic(action, topic, &ids),
            Action::StartRefused(_, cause) => ids.iter().try_for_each(|id| self.start_refused(*id, cause)),
            Action::Rejoin => self.cluster.split(&[]).and_then(|()| self.cluster.close_controller_ports(&[])),
            Action::Client(fault, _) => self.cluster.add_client_fault(fault, &ids),
            Action::RepairClients(_) => {
                self.cluster.remove_client_faults(&ids);
                Ok(())
            }
            Action::Store(action) => self.on_store(*action),
            Action::FollowAdvice(_, risk) => ids.iter().try_for_each(|id| self.follow_advice(*id, risk)),
            Action::ElectLeaders => self.retry(|operator| operator.elect_preferred_leaders()),
            Action::ConfigureBrokers(settings) => {
                self.retry(|operator| operator.configure_brokers(None, &super::topic::pairs(settings)))
            }
        };
        self.observe_rules();
        result
    }

    /// Resolves a node selector, such as the leader of a partition, to node IDs. Fails if a selected node does not
    /// exist.
    pub(crate) fn resolve(&mut self, nodes: &Nodes) -> anyhow::Result<Vec<i32>> {
        let operator = self.cluster.operator();
        // Wait for a leader that is running: the metadata still names a dead leader until its session expires.
        let running = |id: Option<i32>| match id {
            Some(id) if self.cluster.find(id).map_or(true, Node::is_running) => Probe::Ready(id),
            _ => Probe::NotYet(format!("{nodes} is not elected")),
        };
        let ids = match nodes {
            Nodes::Ids(ids) => ids.clone(),
            Nodes::All => self.cluster.nodes().iter().map(|node| node.id).collect(),
            Nodes::Previous => self.previous.clone(),
            Nodes::Next => {
                let count = i32::try_from(self.cluster.nodes().len())?;
                self.previous.iter().map(|id| id % count + 1).collect()
            }
            Nodes::Controller => {
                vec![wait::until(self.timeout, || Ok(running(Some(operator.quorum()?.leader))))?]
            }
            Nodes::Leader(topic, index) => vec![wait::until(self.timeout, || {
                let partitions = operator.partitions(topic)?.unwrap_or_default();
                let partition = partitions.iter().find(|found| found.partition == *index && found.is_led());
                Ok(running(partition.and_then(|partition| partition.leader)))
            })?],
        };
        ensure!(!ids.is_empty(), "no earlier step has selected a node");
        ids.iter().try_for_each(|id| self.cluster.find(*id).map(drop))?;
        self.previous.clone_from(&ids);
        Ok(ids)
    }

    /// The selected disks of a node.
    pub(crate) fn disks(&self, id: i32, disks: Disks) -> anyhow::Result<Vec<&Disk>> {
        let node = self.cluster.find(id)?;
        Ok(match disks {
            Disks::Index(index) => vec![self.cluster.disk(id, index)?],
            Disks::Logs => node.directories.iter().collect(),
            Disks::Metadata => vec![&node.metadata],
            Disks::All => node.disks().collect(),
        })
    }

    pub(super) fn state(&mut self, id: i32) -> &mut NodeState {
        self.states.entry(id).or_default()
    }

    pub(super) fn initial_size(&self, id: i32, disk: &Disk) -> anyhow::Result<u64> {
        self.sizes.get(&(id, disk.name.clone())).copied().context("the disk is unknown")
    }

    pub(crate) fn is_deleted(&self, topic: &str) -> bool {
        self.deleted_topics.contains(topic)
    }

    /// Marks a node as allowed to exit, or as needing a restart, according to the fault rules now active on its
    /// disks. The rules are read from the disks, because they may have been added externally through a quotafs
    /// control socket.
    fn observe_rules(&mut self) {
        for node in self.cluster.nodes() {
            let rules: Vec<_> = node.disks().flat_map(Disk::faults).collect();
            let state = self.states.entry(node.id).or_default();
            state.may_exit |= !rules.iter().all(is_blocking) || node.disks().any(Disk::hangs);
            state.needs_restart |= !rules.iter().all(is_blocking);
        }
    }

    /// Records the exit of a node that the runner did not stop, and returns a message about it.
    ///
    /// # Errors
    /// When the node is not in `expected` and none of its disks has failed. A full disk does not count as
    /// failed.
    pub(crate) fn reap(&mut self, expected: &[i32]) -> anyhow::Result<Option<String>> {
        self.observe_rules();
        let exited = self.cluster.nodes().iter().find_map(|node| Some((node.id, node.ended()?, node.log())));
        let Some((id, status, log)) = exited else { return Ok(None) };
        self.accept_exit(id)?;
        if !self.state(id).may_exit && !expected.contains(&id) {
            let last = tail(&log, 1);
            let end = tail(&log, LOG_TAIL_LINES);
            bail!("node {id} exited unexpectedly ({status}): {last}\nthe end of its log:\n{end}");
        }
        Ok(Some(format!("node {id} exited ({status}): {}", tail(&log, 1))))
    }

    /// Returns whether a node has exited by itself, and marks that exit as expected.
    pub(crate) fn accept_exit(&mut self, id: i32) -> anyhow::Result<bool> {
        let node = self.cluster.node(id)?;
        if node.has_died() {
            node.kill();
            self.state(id).down = Some("exited");
        }
        Ok(self.state(id).down == Some("exited"))
    }

    /// The state of a node's process for display, such as `running`, `paused` or `killed`.
    pub(crate) fn process_state(&self, node: &Node) -> &'static str {
        match self.states.get(&node.id).and_then(|state| state.down) {
            _ if node.is_paused() => "paused",
            _ if node.is_running() => "running",
            reason => reason.unwrap_or("exited"),
        }
    }

    /// A short description of every fault in effect, grouped by node and disk.
    pub(crate) fn active_faults(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut add = |subject: String, faults: Vec<String>| {
            if !faults.is_empty() {
                lines.push(format!("{subject} {}", faults.join(", ")));
            }
        };
        for node in self.cluster.nodes() {
            let state = self.states.get(&node.id);
            let process = Some(self.process_state(node)).filter(|state| *state != "running");
            let isolated = self.cluster.isolated().contains(&node.id).then_some("isolated");
            let mut faults: Vec<_> = process.into_iter().chain(isolated).map(String::from).collect();
            let ahead_s = state.map_or(0, |state| state.clock_ahead_s);
            faults.extend((ahead_s != 0).then(|| format!("clock {ahead_s:+} s")));
            faults.extend(self.cluster.client_faults(node.id).into_iter().map(String::from));
            add(format!("node {}", node.id), faults);
            for disk in node.disks() {
                let marks =
                    state.iter().flat_map(|state| &state.marks).filter(|(name, _)| *name == disk.name);
                let mut faults: Vec<_> = marks.map(|(_, mark)| (*mark).to_owned()).collect();
                let size = disk.usage().map(|usage| usage.size_bytes).ok();
                let shrunk =
                    size.filter(|size| self.initial_size(node.id, disk).is_ok_and(|initial| *size < initial));
                faults.extend(shrunk.map(|size| format!("shrunk to {}", Size(size))));
                faults.extend(disk.faults().into_iter().map(|rule| rule.name));
                add(format!("{}/{}", node.id, disk.name), faults);
            }
        }
        lines
    }

    /// Makes every disk large enough for its replicas to catch up.
    pub(crate) fn enlarge_disks(&self) -> anyhow::Result<()> {
        let disks = || self.cluster.nodes().iter().flat_map(|node| node.disks().map(|disk| (node.id, disk)));
        let mut bytes = 0;
        for (id, disk) in disks() {
            let usage = disk.usage()?;
            bytes = bytes.max(self.initial_size(id, disk)?.max(usage.used_bytes).saturating_mul(4));
        }
        disks().try_for_each(|(_, disk)| disk.resize(bytes.max(disk.usage()?.size_bytes)))
    }
}
