//! Measures topic creation time, idle resource usage and restart time for a three-node cluster with many partitions
//! and a replication factor of 3.

use std::time::{Duration, Instant};

use super::{cpu_s, raw, resident_mib, until_all};
use crate::clients::operator::{NewTopic, PartitionView};
use crate::cluster::{Cluster, Layout};
use crate::wait::{self, Probe, TIMEOUT};

const NODES: u8 = 3;
/// The maximum partitions per topic. Apache Kafka's controller rejects a request that generates more than 10,000
/// metadata records.
const TOPIC_PARTITIONS_MAX: u16 = 5_000;
/// The duration of the idle measurement.
const IDLE: Duration = Duration::from_secs(10);
/// Sets the pause between the `DescribeLogDirs` requests that poll a broker for its new logs, as a multiple of the
/// time that the last request took. Listing many logs is expensive, and would otherwise slow down their creation.
const PROBE_PAUSE_FACTOR: u32 = 5;

pub(super) fn layout() -> Layout {
    Layout { plain: true, quick: false, ..Layout::new(NODES, 1) }
}

/// Measures topic creation and idle cost once, and restart time `rounds` times.
pub(super) fn measure(
    cluster: &mut Cluster,
    partitions: u32,
    rounds: u32,
) -> anyhow::Result<Vec<(&'static str, f64)>> {
    let empty_processors = idle_processors(cluster)?;
    let empty_mib = resident_mib(cluster)?;

    let began = Instant::now();
    let before_s = cpu_s(cluster)?;
    let topics = create(cluster, partitions)?;
    let mut figures = vec![
        ("all replicas made and in sync, s", began.elapsed().as_secs_f64()),
        ("broker CPU s for that", cpu_s(cluster)? - before_s),
    ];

    // Let checkpoints and snapshots finish before measuring the idle cost.
    wait::pause(IDLE);
    let replicas = f64::from(partitions) * f64::from(NODES);
    figures.extend([
        ("idle processors used, without them", empty_processors),
        ("idle processors used, with them", idle_processors(cluster)?),
        ("resident for each replica, KiB", (resident_mib(cluster)? - empty_mib) * 1024.0 / replicas),
    ]);

    for (_, id) in (0..rounds).zip((1..=NODES.into()).cycle()) {
        let node = cluster.node(id)?;
        let requested_at = Instant::now();
        node.stop(TIMEOUT)?;
        figures.push(("a broker stops, s", requested_at.elapsed().as_secs_f64()));
        let started = Instant::now();
        node.start()?;
        figures.push(("start to first answer, s", raw::time_to_first_response(node.address)?.as_secs_f64()));
        topics.iter().try_for_each(|topic| until_all(cluster, topic, PartitionView::is_whole))?;
        figures.push(("start to all replicas in sync, s", started.elapsed().as_secs_f64()));
    }
    Ok(figures)
}

/// Creates topics with `partitions` partitions in total, and waits until every broker has their logs.
fn create(cluster: &Cluster, partitions: u32) -> anyhow::Result<Vec<String>> {
    let operator = cluster.operator();
    let mut topics = Vec::new();
    for first in (0..partitions).step_by(TOPIC_PARTITIONS_MAX.into()) {
        let count = (partitions - first).min(TOPIC_PARTITIONS_MAX.into()).cast_signed();
        let topic = NewTopic::spread(format!("from-{first}"), count, NODES.into());
        operator.create_topic(&topic)?;
        topics.push(topic.name);
    }

    for node in cluster.nodes() {
        wait::until(TIMEOUT, || {
            let began = Instant::now();
            let logs: usize =
                operator.log_dirs(node.id)?.iter().map(|directory| directory.replicas.len()).sum();
            Ok(Probe::holds(logs >= partitions as usize, || {
                wait::pause(began.elapsed() * PROBE_PAUSE_FACTOR);
                format!("node {} has {logs} logs", node.id)
            }))
        })?;
    }
    topics.iter().try_for_each(|topic| until_all(cluster, topic, PartitionView::is_whole))?;
    Ok(topics)
}

fn idle_processors(cluster: &Cluster) -> anyhow::Result<f64> {
    let before_s = cpu_s(cluster)?;
    wait::pause(IDLE);
    Ok((cpu_s(cluster)? - before_s) / IDLE.as_secs_f64())
}
