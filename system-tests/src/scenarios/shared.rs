//! Steps in Rust that several scenarios share.

use std::fmt::Display;

use anyhow::Context as _;

use crate::check::check;
use crate::clients::operator::NewTopic;
use crate::clients::workload::{History, Load};
use crate::cluster::backend::Skip;
use crate::cluster::{Cluster, RemoteStore, StoreKind};
use crate::engine::{Run, Session, TestContext};
use crate::wait::Probe;

/// Three nodes, a light load on `orders`, and a group that reads it.
pub(super) const ORDERS: &str = "
    topic = [{ name = 'orders', config.min.insync.replicas = 2 }]
    producer = [{ topic = 'orders', rate = 300, record_size = 512 }]
    consumer = [{ group = 'billing', topic = 'orders', members = 2 }]
    step = [{ wait = 'progress', topic = 'orders', records = 300 }]";

/// A topic with one replica on each node, used to fill the remaining free space.
pub(super) const PADDING: &str = "padding";

/// Starts the producer of `topic`, and waits until the log directory of every running node is full. Then fills the
/// controllers' metadata disks. Each node must have one log directory.
pub(super) fn fill_every_node(session: &mut Session<'_>, topic: &str) -> anyhow::Result<()> {
    let ids =
        Vec::from_iter(session.cluster().nodes().iter().filter(|node| node.is_running()).map(|node| node.id));
    let padding = NewTopic::new(PADDING, ids.iter().map(|id| vec![*id]).collect());
    session.context.create(session.cluster(), &padding)?;
    session.step(&format!("do = 'start-producer', topic = '{topic}'"))?;
    // Expect all nodes but one to fill up, because with `min.insync.replicas=2` writes stop before the last is full.
    are_saturated(session, ids.len().saturating_sub(1).max(1))?;
    pad(session)?;
    session.step(&format!("do = 'shrink', node = {ids:?}, directory = 'metadata'"))
}

/// Writes to the [`PADDING`] topic of [`fill_every_node`] until every running node is full. Call it again once a node has
/// caught up after a power loss, because what it copied may need less space than what it lost.
pub(super) fn pad(session: &mut Session<'_>) -> anyhow::Result<()> {
    let context = session.context;
    let nodes = session.cluster().nodes().iter().filter(|node| node.is_running()).count();
    // Use a short delivery timeout. Otherwise records for the nodes that are already full would pile up in the
    // producer's buffer, and block the writes that must fill the last node.
    let load = Load::new(PADDING, i32::try_from(nodes)?)
        .client("enable.idempotence", "false")
        .client("message.timeout.ms", "1000");
    let padding = context.load(session.cluster(), &load)?;
    are_saturated(session, nodes)?;
    context.give_up(padding);
    Ok(())
}

pub(super) fn are_saturated(session: &mut Session<'_>, wanted: usize) -> anyhow::Result<()> {
    session.until(&format!("{wanted} log directories are saturated"), |cluster| {
        let states =
            Vec::from_iter(cluster.nodes().iter().flat_map(|node| Cluster::states_at(node.address.ip())));
        let count = states.iter().filter(|(_, state)| state == "saturated").count();
        Ok(Probe::holds(count >= wanted, || format!("{states:?}")))
    })
}

/// Applies `action`, such as `kill`, to the nodes that `node` selects, and waits until they have started again.
pub(super) fn start_after(session: &mut Session<'_>, action: &str, node: impl Display) -> anyhow::Result<()> {
    session.step(&format!("do = '{action}', node = {node}"))?;
    start(session, "'same'")
}

pub(super) fn start(session: &mut Session<'_>, node: impl Display) -> anyhow::Result<()> {
    session.step(&format!("do = 'start', node = {node}"))?;
    session.act("every running node is registered", |cluster| cluster.wait_until_ready())
}

pub(super) fn progress(session: &mut Session<'_>, topic: &str, records: u64) -> anyhow::Result<()> {
    session.step(&format!("wait = 'progress', topic = '{topic}', records = {records}"))
}

/// Waits until every partition of `topic` can survive a power loss on one node. Returns the leader of partition 0.
pub(super) fn replicated_leader(session: &mut Session<'_>, topic: &str) -> anyhow::Result<i32> {
    session.step(&format!("wait = 'partitions', topic = '{topic}', min_isr = 2"))?;
    session.until(&format!("find the leader of {topic}-0"), |cluster| {
        let partitions = cluster.operator().partitions(topic)?.context("there is no such topic")?;
        Ok(Probe::Ready(partitions.first().and_then(|first| first.leader).context("it has none")?))
    })
}

/// Waits until every voter has the whole metadata log, and returns the active controller.
pub(super) fn controller(session: &mut Session<'_>) -> anyhow::Result<i32> {
    session.step("wait = 'quorum-in-sync'")?;
    session
        .until("find the active controller", |cluster| Ok(Probe::Ready(cluster.operator().quorum()?.leader)))
}

/// Checks that the quorum commits while node `away` is down, by creating a topic on another of three nodes.
pub(super) fn create_without(session: &Session<'_>, topic: &str, away: i32) -> anyhow::Result<()> {
    session.context.create(session.cluster(), &NewTopic::new(topic, vec![vec![away % 3 + 1]]))
}

/// Waits until node 1 has two partitions in different log directories. Returns the index of that of `first`.
pub(super) fn directories_apart(
    session: &mut Session<'_>,
    first: &str,
    second: &str,
) -> anyhow::Result<usize> {
    session.until(&format!("{first} and {second} have directories of their own"), |cluster| {
        Ok(match (cluster.directory_of(1, first)?, cluster.directory_of(1, second)?) {
            (Some(first), Some(second)) if first != second => Probe::Ready(first),
            places => Probe::NotYet(format!("they are in {places:?}")),
        })
    })
}

/// Runs a plan on a cluster with a remote store of this kind, and then `more`.
pub(super) fn run_tiered(
    context: &TestContext,
    mut run: Run,
    kind: StoreKind,
    more: impl FnOnce(&mut Session<'_>, &RemoteStore) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    if context.has_apache_kafka() {
        return Err(Skip("Apache Kafka needs a plugin for tiered storage").into());
    }
    let store = context.step("start the remote store", || RemoteStore::start(context.directory(), kind))?;
    store.record(&context.shared_recorder());
    run.layout = store.attach(run.layout);
    run.run_and(context, |session| {
        if !session.cluster().nodes().iter().all(|node| node.address.ip().is_loopback()) {
            return Err(Skip("the remote store needs the loopback backend").into());
        }
        store.check_rules_with(session.cluster());
        more(session, &store)
    })
}

/// Waits until the oldest records of `topic` are only in remote storage.
pub(super) fn is_offloaded(session: &mut Session<'_>, topic: &str) -> anyhow::Result<()> {
    let command = format!("! ls {topic}-*/00000000000000000000.log 2>/dev/null | grep .");
    session.step(&format!("wait = 'on-disk', node = 'all', command = '{command}'"))
}

/// Waits until node 1 reports this line of metrics.
pub(super) fn reports(session: &mut Session<'_>, line: &str) -> anyhow::Result<()> {
    session.until(&format!("node 1 reports {line}"), |cluster| {
        let metrics = Cluster::metrics_at(cluster.find(1)?.address.ip())?;
        let found = metrics.lines().find(|it| it.split(' ').next() == line.split(' ').next());
        Ok(Probe::holds(found == Some(line), || format!("{found:?}")))
    })
}

/// Fails unless every acknowledged record was read, also those below a log start offset.
pub(super) fn check_all_read(mut history: History) -> anyhow::Result<()> {
    history.starts.clear();
    match check(&history).into_iter().next() {
        Some(anomaly) => Err(anomaly.into()),
        None => Ok(()),
    }
}
