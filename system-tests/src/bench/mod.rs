//! Benchmarks broker implementations under the same load. They take turns round by round, so that background noise
//! affects them equally.
//!
//! The benchmarks use two clients. librdkafka is realistic, but is often the bottleneck. The "raw" client sends
//! pre-encoded requests and uses almost no CPU.

mod chart;
mod client;
mod disk;
mod echo;
mod failover;
mod figure;
mod floor;
mod groups;
mod java;
mod latency;
mod page;
mod partitions;
mod raw;
mod rows;
mod saturated;
mod subject;
mod summary;
mod throughput;
mod tls;
mod usage;

use std::path::Path;

use anyhow::Context as _;

use crate::clients::operator::PartitionView;
use crate::cluster::target::ClusterSpec;
use crate::cluster::{Cluster, Layout, Node};
use crate::wait::{self, Probe, TIMEOUT};

pub(crate) use chart::chart;
use figure::Samples;
pub use figure::{Figure, table};
pub use groups::GroupPlan;
pub use page::page;
pub(crate) use rows::{ALL, DEFAULT_ROWS, ROWS, Selection, run_rows};
pub use saturated::run_saturated;
pub(crate) use summary::{Stored, markdown};

const PARTITIONS: i32 = 6;
/// The records per batch of the raw client: about 64 KiB with 1,000-byte records.
const BATCH_RECORDS: usize = 64;

/// The results of one measurement, as pairs of a metric name and its value.
type Measured = Vec<(&'static str, f64)>;

/// The parameters of a benchmark.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The number of nodes in each cluster, which is also the replication factor.
    pub nodes: u8,
    /// The number of rounds per broker.
    pub rounds: u32,
    /// The bytes that each client writes and reads in a round.
    pub round_bytes: u64,
    /// The bytes written beforehand, to warm up a JIT compiler.
    pub warm_up_bytes: u64,
    /// The size of a record.
    pub record_bytes: usize,
}

impl Plan {
    const fn shape(&self) -> raw::Shape {
        raw::Shape::new(BATCH_RECORDS, self.record_bytes)
    }
}

/// Runs the default benchmarks on every target, interleaving their rounds.
///
/// # Errors
/// When a cluster does not start or a client fails.
pub fn run(
    directory: &Path,
    specs: &[ClusterSpec],
    plan: Plan,
    report: impl Fn(&str),
) -> anyhow::Result<Vec<Figure>> {
    run_rows(directory, specs, plan, &Selection::of(&DEFAULT_ROWS), report)
}

/// A benchmark that measures each broker implementation separately, instead of interleaving their rounds.
#[derive(Clone, Copy, Debug)]
pub enum Solo {
    /// Measures many consumer groups that commit offsets concurrently.
    Groups(GroupPlan),
    /// Measures how long a producer stalls when its partition's leader fails.
    Failover,
    /// Measures topic creation time, idle resource usage and restart time with this many partitions.
    Partitions(u32),
}

/// Runs a benchmark on each cluster in `specs`, with only one cluster running at a time.
///
/// # Errors
/// When a cluster does not start, or a client fails.
pub fn run_solo(
    directory: &Path,
    specs: &[ClusterSpec],
    (solo, rounds): (Solo, u32),
    report: impl Fn(&str),
) -> anyhow::Result<Vec<Figure>> {
    let mut samples = Samples::default();
    for spec in specs {
        let target = spec.name();
        report(&format!("measuring {target}"));
        let start = |layout| Cluster::start(&directory.join(target.replace(' ', "-")), &layout, spec);
        let figures = match solo {
            Solo::Groups(plan) => {
                groups::measure(&start(Layout { plain: true, ..Layout::new(1, 1) })?, plan)?
            }
            Solo::Failover => failover::measure(&mut start(failover::layout())?, rounds)?,
            Solo::Partitions(count) => partitions::measure(&mut start(partitions::layout())?, count, rounds)?,
        };
        figures.into_iter().for_each(|(name, value)| samples.add(&target, name, value));
    }
    Ok(samples.into_figures())
}

/// Runs `work` for each item on a thread of its own.
fn in_parallel<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        threads.into_iter().map(|thread| thread.join().ok().context("a client panicked")?).collect()
    })
}

/// Waits until every partition of `topic` satisfies `wanted`.
fn until_all(cluster: &Cluster, topic: &str, wanted: impl Fn(&PartitionView) -> bool) -> anyhow::Result<()> {
    let operator = cluster.operator();
    Ok(wait::until(TIMEOUT, || {
        let partitions = operator.partitions(topic)?.with_context(|| format!("there is no topic {topic}"))?;
        let other = partitions.iter().find(|partition| !wanted(partition));
        Ok(Probe::holds(other.is_none(), || format!("{topic} has {other:?}")))
    })?)
}

fn resident_mib(cluster: &Cluster) -> anyhow::Result<f64> {
    processes(cluster).map(usage::resident_mib).sum()
}

fn processes(cluster: &Cluster) -> impl Iterator<Item = u32> {
    cluster.nodes().iter().filter_map(Node::process_id)
}

fn cpu_s(cluster: &Cluster) -> anyhow::Result<f64> {
    processes(cluster)
        .map(usage::cpu_s)
        .sum::<anyhow::Result<f64>>()
        .context("reading the brokers' resource usage")
}
