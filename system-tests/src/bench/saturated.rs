//! Compares consuming from a saturated log directory (one that rejects writes because its disk is full) with
//! consuming the same records from a healthy one.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;

use super::{Figure, PARTITIONS, Plan, Samples, client, raw, until_all};
use crate::clients::operator::{NewTopic, PartitionView};
use crate::clients::workload::{Clock, Load};
use crate::cluster::target::ClusterSpec;
use crate::cluster::{Cluster, Layout, MIB};
use crate::wait::{self, Probe, TIMEOUT};

const TOPIC: &str = "stored";
/// The topic that the benchmark writes to once the disk is full, so that the write fails and the broker marks the log
/// directory as saturated.
const TRIGGER: &str = "trigger";
/// The result names, first for librdkafka and then for the raw protocol client. Each has the consume rate from a
/// healthy log directory, the rate from a saturated (full) one, and their ratio.
const FIGURES: [[&str; 3]; 2] = [
    ["consumed when healthy, MiB/s", "consumed when saturated, MiB/s", "saturated / healthy"],
    ["raw: consumed when healthy, MiB/s", "raw: consumed when saturated, MiB/s", "raw: saturated / healthy"],
];

/// Measures the consume rate of a single node of each broker. Every round measures it with a healthy log directory
/// and with a saturated (full) one.
///
/// # Errors
/// When a cluster does not start, a client fails, or the target has no saturated state.
pub fn run_saturated(
    directory: &Path,
    specs: &[ClusterSpec],
    plan: Plan,
    report: impl Fn(&str),
) -> anyhow::Result<Vec<Figure>> {
    let size_bytes = 2 * plan.round_bytes + 256 * MIB;
    let layout = Layout::new(1, 1).directory_bytes(size_bytes).property("log.segment.bytes", 256 * MIB);

    let mut samples = Samples::default();
    for spec in specs {
        let target = spec.name();
        let cluster = Cluster::start(&directory.join(target.replace(' ', "-")), &layout, spec)?;
        prepare(&cluster, plan)?;
        for round in 1..=plan.rounds {
            report(&format!("round {round} of {}: {target}", plan.rounds));
            let healthy = consume(&cluster)?;
            saturate(&cluster)?;
            let saturated = consume(&cluster)?;
            cluster.disk(1, 0)?.resize(size_bytes)?;
            until_state(&cluster, "online")?;
            for ((names, healthy), saturated) in FIGURES.into_iter().zip(healthy).zip(saturated) {
                let values = names.into_iter().zip([healthy, saturated, saturated / healthy]);
                values.for_each(|(name, value)| samples.add(&target, name, value));
            }
        }
    }
    Ok(samples.into_figures())
}

/// Produces the records and consumes them once, so that every measurement reads from the page cache.
fn prepare(cluster: &Cluster, plan: Plan) -> anyhow::Result<()> {
    for topic in [TOPIC, TRIGGER] {
        cluster.operator().create_topic(&NewTopic::spread(topic, PARTITIONS, 1))?;
        until_all(cluster, topic, PartitionView::is_led)?;
    }
    raw::Load::single(plan.shape()).fill(address(cluster)?, TOPIC, plan.round_bytes)?;
    consume(cluster).map(drop)
}

/// Consumes the topic with librdkafka and with the raw protocol client, and returns both rates in MiB/s.
fn consume(cluster: &Cluster) -> anyhow::Result<[f64; 2]> {
    let rate = |(bytes, took): (u64, Duration)| bytes as f64 / MIB as f64 / took.as_secs_f64();
    let by_client = client::consume(&cluster.bootstrap(), TOPIC, PARTITIONS)?;
    Ok([rate(by_client), rate(raw::consume(&address(cluster)?.into(), TOPIC)?)])
}

fn saturate(cluster: &Cluster) -> anyhow::Result<()> {
    let disk = cluster.disk(1, 0)?;
    disk.resize(disk.usage()?.used_bytes)?;
    let load = Load { records_per_second: Some(100), ..Load::new(TRIGGER, 1) };
    let _producers = load.start(&cluster.bootstrap(), Clock::start())?;
    until_state(cluster, "saturated")
}

fn until_state(cluster: &Cluster, wanted: &str) -> anyhow::Result<()> {
    let broker = address(cluster)?.ip();
    let reached = wait::until(TIMEOUT, || {
        let states = Cluster::states_at(broker);
        Ok(Probe::holds(states.iter().any(|(_, state)| state == wanted), || format!("{states:?}")))
    });
    reached.with_context(|| format!("the broker does not report its directory as {wanted}"))
}

fn address(cluster: &Cluster) -> anyhow::Result<std::net::SocketAddr> {
    Ok(cluster.nodes().first().context("a cluster without nodes")?.address)
}
