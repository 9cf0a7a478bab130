//! Brokers side by side: the same load on each alternately, so that a noisy machine is noisy for all.
//!
//! Two clients make it. librdkafka is what people use, and often the limit itself; the raw one costs next to
//! nothing.

mod client;
mod echo;
mod failover;
mod figure;
mod groups;
mod page;
mod partitions;
mod raw;
mod saturated;
mod usage;

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;

use crate::cluster::{Cluster, Layout, MIB, Node};
use crate::operator::{NewTopic, PartitionView};
use crate::target::ClusterSpec;
use crate::wait::{self, Probe, TIMEOUT};

use figure::Samples;
pub use figure::{Figure, table};
pub use groups::GroupPlan;
pub use page::page;
pub use saturated::run_saturated;

const PARTITIONS: i32 = 6;
/// Records of a raw client's batch: 64 KiB with those of 1,000 bytes.
const BATCH_RECORDS: usize = 64;
/// Paced load, to measure latency.
const PACED_RECORDS: u32 = 10_000;
const PACED_INTERVAL: Duration = Duration::from_micros(500);
const STARTS: usize = 3;
/// The baseline: the latency of a server that only echoes.
const ECHO: &str = "a bare echo";

/// The parameters of a benchmark.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Nodes of each cluster; every partition is on all of them.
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

/// A cluster under measurement.
struct Subject {
    target: String,
    cluster: Cluster,
}

/// Measures every target, a round each alternately.
///
/// # Errors
/// When a cluster does not start or a client fails.
pub fn run(
    folder: &Path,
    casts: &[ClusterSpec],
    plan: Plan,
    say: impl Fn(&str),
) -> anyhow::Result<Vec<Figure>> {
    let layout = Layout { plain: true, ..Layout::new(plan.nodes, 1) }
        .property("log.segment.bytes", 256 * MIB)
        .property("log.segment.delete.delay.ms", 1000);
    let mut subjects = Vec::new();
    let mut samples = Samples::default();
    for cast in casts {
        let target = cast.name();
        say(&format!("starting {target}"));
        let cluster = Cluster::start(&folder.join(target.replace(' ', "-")), &layout, cast)?;
        let mut subject = Subject { target, cluster };
        subject.measure_starts(&mut samples)?;
        if plan.warm_up_bytes > 0 {
            say(&format!("warming up {}", subject.target));
            subject.warm_up(plan)?;
        }
        subjects.push(subject);
    }
    for round in 1..=plan.rounds {
        for subject in &subjects {
            say(&format!("round {round} of {}: {}", plan.rounds, subject.target));
            subject.measure(plan, round, &mut samples)?;
        }
        echo::serve(|address| measure_latency((ECHO, address), "echo", plan, &mut samples))?;
    }
    Ok(samples.into_figures())
}

/// A benchmark that runs on one target at a time.
#[derive(Clone, Copy, Debug)]
pub enum Solo {
    /// Consumer groups that commit.
    Groups(GroupPlan),
    /// The producers' wait for a new leader.
    Failover,
    /// So many partitions.
    Partitions(u32),
}

/// Measures every target alone.
///
/// # Errors
/// When a cluster does not start, or a client fails.
pub fn run_solo(
    folder: &Path,
    casts: &[ClusterSpec],
    (solo, rounds): (Solo, u32),
    say: impl Fn(&str),
) -> anyhow::Result<Vec<Figure>> {
    let mut samples = Samples::default();
    for cast in casts {
        let target = cast.name();
        say(&format!("measuring {target}"));
        let start = |layout| Cluster::start(&folder.join(target.replace(' ', "-")), &layout, cast);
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

impl Subject {
    /// From the start of a process to its first response, and what memory it has then.
    fn measure_starts(&mut self, samples: &mut Samples) -> anyhow::Result<()> {
        for _ in 0..STARTS {
            let node = self.cluster.nodes_mut().first_mut().context("a cluster without nodes")?;
            node.stop(TIMEOUT)?;
            node.start()?;
            let took = raw::first_answer(node.address)?;
            samples.add(&self.target, "start to first answer, ms", took.as_secs_f64() * 1e3);
            self.cluster.wait_until_ready()?;
        }
        samples.add(&self.target, "resident when idle, MiB", resident_mib(&self.cluster)?);
        Ok(())
    }

    fn warm_up(&self, plan: Plan) -> anyhow::Result<()> {
        self.on_new_topic("warm-up", |topic, leader| {
            let bootstrap = self.cluster.bootstrap();
            let half = plan.warm_up_bytes / 2;
            client::produce(&bootstrap, topic, PARTITIONS, half, plan.record_bytes)?;
            client::consume(&bootstrap, topic, PARTITIONS)?;
            raw::produce(leader, topic, PARTITIONS, half, (BATCH_RECORDS, plan.record_bytes))?;
            raw::consume(leader, topic, PARTITIONS).map(drop)
        })
    }

    fn measure(&self, plan: Plan, round: u32, samples: &mut Samples) -> anyhow::Result<()> {
        let mut add = |name, value| samples.add(&self.target, name, value);
        let bootstrap = self.cluster.bootstrap();
        self.on_new_topic(&format!("batching-{round}"), |topic, _| {
            let (speed, cost) = self.moving(|| {
                let took =
                    client::produce(&bootstrap, topic, PARTITIONS, plan.round_bytes, plan.record_bytes)?;
                Ok((plan.round_bytes, took))
            })?;
            add("produced, MiB/s", speed);
            add("broker CPU s per GiB produced", cost);
            let (speed, cost) = self.moving(|| client::consume(&bootstrap, topic, PARTITIONS))?;
            add("consumed, MiB/s", speed);
            add("broker CPU s per GiB consumed", cost);
            Ok(())
        })?;
        self.on_new_topic(&format!("raw-{round}"), |topic, leader| {
            let records = (BATCH_RECORDS, plan.record_bytes);
            let (speed, cost) = self.moving(|| {
                let took = raw::produce(leader, topic, PARTITIONS, plan.round_bytes, records)?;
                Ok((plan.round_bytes, took))
            })?;
            add("raw: produced, MiB/s", speed);
            add("raw: broker CPU s per GiB produced", cost);
            let (speed, cost) = self.moving(|| raw::consume(leader, topic, PARTITIONS))?;
            add("raw: consumed, MiB/s", speed);
            add("raw: broker CPU s per GiB consumed", cost);
            Ok(())
        })?;
        add("resident when loaded, MiB", resident_mib(&self.cluster)?);
        self.on_new_topic(&format!("paced-{round}"), |topic, leader| {
            measure_latency((&self.target, leader), topic, plan, samples)
        })
    }

    /// The speed in MiB/s of what `work` moves, and the CPU seconds that the brokers take for a GiB of it.
    fn moving(&self, work: impl FnOnce() -> anyhow::Result<(u64, Duration)>) -> anyhow::Result<(f64, f64)> {
        let before_s = cpu_s(&self.cluster)?;
        let (bytes, took) = work()?;
        let used_s = cpu_s(&self.cluster)? - before_s;
        let mib = bytes as f64 / MIB as f64;
        Ok((mib / took.as_secs_f64(), used_s * 1024.0 / mib))
    }

    /// Makes a topic, does something with it and deletes it again with its files, so that rounds find the
    /// same disk and nobody else's work beside theirs. `work` is told who leads all partitions.
    fn on_new_topic(
        &self,
        topic: &str,
        work: impl FnOnce(&str, SocketAddr) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let operator = self.cluster.operator();
        let nodes: Vec<_> = self.cluster.nodes().iter().map(|node| node.id).collect();
        operator.create_topic(&NewTopic::new(topic, (0..PARTITIONS).map(|_| nodes.clone()).collect()))?;
        until_all(&self.cluster, topic, PartitionView::is_led)?;
        // The first replica leads.
        let leader = self.cluster.nodes().first().context("a cluster without nodes")?;
        work(topic, leader.address)?;
        operator.delete_topic(topic)?;
        Ok(wait::until(TIMEOUT, || {
            let left = self.folders_of(topic)?;
            Ok(Probe::holds(left == 0, || format!("{left} directories of a deleted topic are left")))
        })?)
    }

    /// The number of replica directories of `topic`, including deleted ones.
    fn folders_of(&self, topic: &str) -> anyhow::Result<usize> {
        let mut count = 0;
        for directory in self.cluster.nodes().iter().flat_map(|node| &node.directories) {
            for entry in std::fs::read_dir(directory.path()).context("looking for what is left of a topic")? {
                let name = entry?.file_name();
                count += usize::from(name.to_string_lossy().starts_with(&format!("{topic}-")));
            }
        }
        Ok(count)
    }
}

/// Sends single records at a steady pace.
fn measure_latency(
    (target, leader): (&str, SocketAddr),
    topic: &str,
    plan: Plan,
    samples: &mut Samples,
) -> anyhow::Result<()> {
    let pace = (PACED_RECORDS, PACED_INTERVAL);
    let mut latencies = raw::paced(leader, topic, PARTITIONS, pace, plan.record_bytes)?;
    // The first tenth belongs to the connection being made.
    latencies.drain(..latencies.len() / 10);
    latencies.sort_unstable();
    for (name, share) in [("single records: p50, ms", 50), ("single records: p99, ms", 99)] {
        let latency = latencies.get(latencies.len() * share / 100);
        samples.add(target, name, latency.map_or(f64::NAN, |latency| latency.as_secs_f64() * 1e3));
    }
    Ok(())
}

/// Waits until every partition of `topic` is as `wanted`.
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
