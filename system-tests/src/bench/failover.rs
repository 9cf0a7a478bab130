//! Measures a producer's wait when its partition's leader fails, with default timeouts.

use crate::clients::operator::NewTopic;
use crate::clients::workload::{Clock, Load, Outcome, Producers};
use crate::cluster::{Cluster, Layout, MIB, Node};
use crate::wait::{self, Probe, TIMEOUT};

const LARGE_DISK_BYTES: u64 = 512 * MIB;
const RECORDS_PER_SECOND: u32 = 500;
/// librdkafka's default values for the settings that test scenarios normally lower. The benchmark restores them to
/// measure what a default client would see.
const CLIENT_DEFAULTS: [(&str, &str); 5] = [
    ("retry.backoff.ms", "100"),
    ("retry.backoff.max.ms", "1000"),
    ("reconnect.backoff.ms", "100"),
    ("reconnect.backoff.max.ms", "10000"),
    ("topic.metadata.refresh.interval.ms", "300000"),
];

type Fault = fn(&mut Node) -> anyhow::Result<()>;

const FAULTS: [(&str, Fault); 3] = [
    ("longest wait, leader's disk fills, s", |node| resize(node, 4096)),
    ("longest wait, leader shuts down, s", |node| node.stop(TIMEOUT).map(drop)),
    ("longest wait, leader is killed, s", |node| {
        node.kill();
        Ok(())
    }),
];

pub(super) fn layout() -> Layout {
    Layout { quick: false, ..Layout::new(3, 1) }.directory_bytes(LARGE_DISK_BYTES)
}

/// Measures the producer's longest stall for each fault, once per round. The failing leader rotates between
/// rounds, so that it is sometimes also the active controller.
pub(super) fn measure(cluster: &mut Cluster, rounds: u32) -> anyhow::Result<Vec<(&'static str, f64)>> {
    let mut figures = Vec::new();
    for (_, replicas) in (0..rounds).zip([[1, 2, 3], [2, 3, 1], [3, 1, 2]].into_iter().cycle()) {
        for (name, fault) in FAULTS {
            let topic = format!("failover-{}", figures.len());
            figures.push((name, longest_wait_s(cluster, &topic, replicas, fault)?));
        }
    }
    Ok(figures)
}

fn longest_wait_s(
    cluster: &mut Cluster,
    topic: &str,
    replicas: [i32; 3],
    fault: Fault,
) -> anyhow::Result<f64> {
    let [leader, ..] = replicas;
    let operator = cluster.operator();
    operator.create_topic(&NewTopic::new(topic, vec![replicas.into()]).config("min.insync.replicas", 2))?;
    super::until_all(cluster, topic, |partition| partition.is_whole() && partition.leader == Some(leader))?;
    let load =
        Load { records_per_second: Some(RECORDS_PER_SECOND), record_bytes: 1000, ..Load::new(topic, 1) }
            .client("max.in.flight.requests.per.connection", "5")
            .client("linger.ms", "5");
    let load = CLIENT_DEFAULTS.iter().fold(load, |load, (key, value)| load.client(key, value));
    let clock = Clock::start();
    let producers = load.start(&cluster.bootstrap(), clock)?;
    // Let the producer reach a steady rate before injecting the fault. One wait is not enough: the records that were
    // queued while the client connected are acknowledged in a burst, which can end the first wait early.
    wait_for_progress(&producers)?;
    wait_for_progress(&producers)?;

    let fault_at = clock.now();
    fault(cluster.node(leader)?)?;
    super::until_all(cluster, topic, |partition| partition.is_led() && partition.leader != Some(leader))?;
    wait_for_progress(&producers)?;
    let mut written = producers.stop();
    let failed = written.sent.iter().find(|sent| !matches!(sent.outcome, Outcome::Acknowledged { .. }));
    anyhow::ensure!(failed.is_none(), "a record was not acknowledged: {failed:?}");
    written.sent.retain(|sent| sent.done_at >= fault_at);

    resize(cluster.node(leader)?, LARGE_DISK_BYTES)?;
    cluster.revive()?;
    super::until_all(cluster, topic, |partition| partition.is_whole())?;
    Ok(written.longest_wait().as_secs_f64())
}

/// Waits until the producers have received acknowledgements for another second's worth of records.
fn wait_for_progress(producers: &Producers) -> anyhow::Result<()> {
    let goal = producers.acknowledged() + u64::from(RECORDS_PER_SECOND);
    let is_reached = || Ok(Probe::holds(producers.acknowledged() >= goal, || "the producer stalls".into()));
    Ok(wait::until(TIMEOUT, is_reached)?)
}

fn resize(node: &Node, bytes: u64) -> anyhow::Result<()> {
    node.directories.iter().try_for_each(|disk| disk.resize(bytes))
}
