//! Steps that several scenarios share.

use anyhow::ensure;

use super::TestContext;
use crate::clients::workload::{Load, Written};
use crate::cluster::{Cluster, tail};
use crate::wait::{Probe, TIMEOUT};

/// How many lines at the end of a node's log are searched for the reason why it refused to start.
const REFUSAL_LINES: usize = 8;

impl TestContext {
    /// Writes at least `records` records of 4 KiB to a topic of one partition.
    pub(crate) fn write(&self, cluster: &Cluster, topic: &str, records: u64) -> anyhow::Result<Written> {
        let load = Load { record_bytes: 4 << 10, records_per_second: Some(500), ..Load::new(topic, 1) };
        let producers = self.load(cluster, &load)?;
        self.progress(&format!("write to {topic}"), &producers, records)?;
        Ok(producers.stop())
    }

    /// Like [`Self::verify`], for a topic without retention: its log start offsets must still be 0.
    pub(crate) fn verify_from_zero(&self, cluster: &Cluster, written: Written) -> anyhow::Result<()> {
        let history = self.verify(cluster, written, Vec::new())?;
        ensure!(
            history.starts.values().all(|start| *start == 0),
            "{} starts at {:?}",
            history.topic,
            history.starts
        );
        Ok(())
    }

    pub(crate) fn stop(&self, cluster: &mut Cluster, node: i32) -> anyhow::Result<()> {
        self.step(&format!("stop node {node}"), || cluster.node(node)?.stop(TIMEOUT).map(drop))
    }

    pub(crate) fn kill(&self, cluster: &mut Cluster, node: i32) -> anyhow::Result<()> {
        self.step(&format!("kill node {node}"), || cluster.node(node).map(|node| node.kill()))
    }

    pub(crate) fn start(&self, cluster: &mut Cluster, node: i32) -> anyhow::Result<()> {
        self.step(&format!("start node {node}"), || {
            cluster.node(node)?.start()?;
            cluster.wait_until_ready()
        })
    }

    /// Starts a node and checks that it exits with an error that mentions `cause`. Returns the last lines of the
    /// node's log.
    pub(crate) fn start_is_refused(
        &self,
        cluster: &mut Cluster,
        id: i32,
        cause: &str,
    ) -> anyhow::Result<String> {
        let operator = cluster.operator();
        let node = cluster.node(id)?;
        let logged = node.log().len();
        node.start()?;
        let message = self.until(&format!("node {id} refuses to start and names {cause}"), || {
            let Some(status) = node.ended() else {
                return Ok(match operator.brokers_known_to(id)? {
                    0 => Probe::NotYet("it is starting".into()),
                    _ => Probe::Hopeless("it serves clients".into()),
                });
            };
            let message = tail(node.log().get(logged..).unwrap_or_default(), REFUSAL_LINES);
            let is_explained = !status.success() && message.contains(cause);
            Ok(if is_explained {
                Probe::Ready(message)
            } else {
                Probe::Hopeless(format!("{status}: {message}"))
            })
        });
        node.kill();
        message
    }

    pub(crate) fn until_healthy(&self, cluster: &Cluster) -> anyhow::Result<()> {
        self.until("no node reports a problem", || {
            let responses =
                cluster.nodes().iter().map(|node| node.health()).collect::<Result<Vec<_>, _>>()?;
            let failed = responses.into_iter().find(|response| !response.starts_with("HTTP/1.1 200"));
            Ok(failed.map_or(Probe::Ready(()), Probe::NotYet))
        })
    }

    /// Waits until every voter has the whole metadata log, and returns the active controller.
    pub(crate) fn quorum_in_sync(&self, cluster: &Cluster) -> anyhow::Result<i32> {
        self.until("every voter has caught up", || {
            let mut states = cluster.nodes().iter().filter_map(|node| node.controller_state());
            if let Some(state) = states.find(|state| state != "online") {
                return Ok(Probe::NotYet(format!("a controller is {state}")));
            }
            let quorum = cluster.operator().quorum()?;
            Ok(if quorum.lagging.is_empty() {
                Probe::Ready(quorum.leader)
            } else {
                Probe::NotYet(format!("{quorum:?}"))
            })
        })
    }

    /// Waits until a node's metrics report `state` for one of its log directories.
    pub(crate) fn directory_state(
        &self,
        cluster: &mut Cluster,
        node: i32,
        state: &str,
    ) -> anyhow::Result<()> {
        let address = cluster.node(node)?.address.ip();
        self.until(&format!("node {node} reports its directory as {state}"), || {
            let states = Cluster::states_at(address);
            Ok(Probe::holds(states.iter().any(|(_, found)| found == state), || format!("{states:?}")))
        })
    }

    /// Waits until a shell condition holds in a node's first log directory.
    pub(crate) fn on_disk(
        &self,
        condition: &str,
        cluster: &Cluster,
        node: i32,
        script: &str,
    ) -> anyhow::Result<()> {
        self.until(condition, || cluster.disk(node, 0)?.shell(script).map(Probe::Ready))
    }
}
