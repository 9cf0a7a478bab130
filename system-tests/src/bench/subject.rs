//! A cluster under measurement.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::raw::{self, Load};
use super::{
    Measured, PARTITIONS, Plan, client, cpu_s, latency, processes, resident_mib, tls, until_all, usage,
};
use crate::clients::operator::{NewTopic, PartitionView};
use crate::cluster::target::ClusterSpec;
use crate::cluster::{Cluster, Layout, MIB, Node};
use crate::protocol::Endpoint;
use crate::wait::{self, Probe, TIMEOUT};

pub(super) struct Subject {
    pub(super) target: String,
    pub(super) cluster: Cluster,
    /// The address of the first node, which by default leads every partition.
    pub(super) leader: SocketAddr,
    /// The first node's TLS listener, if it has one.
    pub(super) tls: Option<Endpoint>,
}

/// The amount of work done in a measurement, with the elapsed time and the CPU time that the brokers used.
pub(super) struct Rate {
    units: f64,
    seconds: f64,
    cpu_s: f64,
}

impl Rate {
    /// Reports work that is counted in bytes as two metrics: `speed` names the MiB/s, and `cost` names the brokers'
    /// CPU seconds per GiB.
    pub(super) fn in_bytes(&self, [speed, cost]: [&'static str; 2]) -> Measured {
        let mib = self.units / MIB as f64;
        vec![(speed, mib / self.seconds), (cost, self.cpu_s * 1024.0 / mib)]
    }

    /// Reports work that is counted in operations as two metrics: `speed` names the operations per second, and `cost`
    /// names the brokers' CPU microseconds per operation.
    pub(super) fn in_operations(&self, [speed, cost]: [&'static str; 2]) -> Measured {
        vec![(speed, self.units / self.seconds), (cost, self.cpu_s * 1e6 / self.units)]
    }
}

impl Subject {
    pub(super) fn start(
        directory: &Path,
        spec: &ClusterSpec,
        nodes: u8,
        has_tls: bool,
    ) -> anyhow::Result<Self> {
        let layout = Layout { plain: true, ..Layout::new(nodes, 1) }
            .property("log.segment.bytes", 256 * MIB)
            .property("log.segment.delete.delay.ms", 300)
            .property("log.cleaner.backoff.ms", 100)
            .property("offsets.topic.segment.bytes", 100 * MIB)
            .property("transaction.state.log.segment.bytes", 100 * MIB);
        let target = spec.name();
        let home = directory.join(target.replace(' ', "-"));
        let mut cluster = Cluster::start(&home, &layout, spec)?;
        let node = first_node(&mut cluster)?;
        let leader = node.address;
        let tls = has_tls.then(|| tls::add_listener(node, &home)).transpose()?;
        cluster.wait_until_ready()?;
        Ok(Self { target, cluster, leader, tls })
    }

    /// Measures a restart: the time from process start to first response, and the cluster's memory usage
    /// afterwards.
    pub(super) fn restart(&mut self) -> anyhow::Result<Measured> {
        let node = first_node(&mut self.cluster)?;
        node.stop(TIMEOUT)?;
        node.start()?;
        let took = raw::time_to_first_response(node.address)?;
        self.cluster.wait_until_ready()?;
        let resident = resident_mib(&self.cluster)?;
        Ok(vec![
            ("start to first answer, ms", took.as_secs_f64() * 1e3),
            ("resident when idle, MiB", resident),
        ])
    }

    pub(super) fn warm_up(&self, plan: Plan) -> anyhow::Result<()> {
        let topic = "warm-up";
        let bootstrap = self.cluster.bootstrap();
        let half = plan.warm_up_bytes / 2;
        self.create(&self.topic(topic))?;
        client::produce(&bootstrap, topic, PARTITIONS, half, plan.record_bytes)?;
        client::consume(&bootstrap, topic, PARTITIONS)?;
        Load::single(plan.shape()).fill(self.leader, topic, half)?;
        raw::consume(&self.leader.into(), topic)?;
        self.delete_topic(topic)?;
        // JIT compilation is triggered by call counts, so also warm up with many small requests and long-polling
        // fetches.
        let topic = "small-warm-up";
        let records = plan.warm_up_bytes / (128 << 10);
        self.create(&self.topic(topic))?;
        latency::measure(self.leader, topic, plan, (Duration::ZERO, records.try_into()?))?;
        self.delete_topic(topic)
    }

    /// A topic whose partitions are on every node and led by the first.
    pub(super) fn topic(&self, name: &str) -> NewTopic {
        let nodes: Vec<_> = self.cluster.nodes().iter().map(|node| node.id).collect();
        NewTopic::new(name, (0..PARTITIONS).map(|_| nodes.clone()).collect())
    }

    pub(super) fn create(&self, topic: &NewTopic) -> anyhow::Result<()> {
        self.cluster.operator().create_topic(topic)?;
        until_all(&self.cluster, &topic.name, PartitionView::is_whole)
    }

    /// Deletes a topic and waits until its files are gone, so that every round starts with the same free disk space.
    pub(super) fn delete_topic(&self, topic: &str) -> anyhow::Result<()> {
        self.cluster.operator().delete_topic(topic)?;
        Ok(wait::until(TIMEOUT, || {
            let left = replica_directories(self.cluster.nodes(), topic)?.len();
            Ok(Probe::holds(left == 0, || format!("{left} directories of a deleted topic are left")))
        })?)
    }

    /// Measures the duration and broker CPU time of `work`, which must return the number of bytes or operations that
    /// it processed.
    pub(super) fn rate(&self, work: impl FnOnce() -> anyhow::Result<u64>) -> anyhow::Result<Rate> {
        self.timed_rate(|| {
            let started = Instant::now();
            Ok((work()?, started.elapsed()))
        })
    }

    /// Like [`Self::rate`], for work that times itself.
    pub(super) fn timed_rate(
        &self,
        work: impl FnOnce() -> anyhow::Result<(u64, Duration)>,
    ) -> anyhow::Result<Rate> {
        wait_until_idle(std::slice::from_ref(self))?;
        let before_s = cpu_s(&self.cluster)?;
        let (units, took) = work()?;
        Ok(Rate { units: units as f64, seconds: took.as_secs_f64(), cpu_s: cpu_s(&self.cluster)? - before_s })
    }

    pub(super) fn peak_resident_mib(&self) -> anyhow::Result<f64> {
        processes(&self.cluster).map(usage::peak_resident_mib).sum()
    }
}

pub(super) fn first_node(cluster: &mut Cluster) -> anyhow::Result<&mut Node> {
    cluster.nodes_mut().first_mut().context("a cluster without nodes")
}

/// The replica directories of `topic`, including deleted ones.
pub(super) fn replica_directories(nodes: &[Node], topic: &str) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for log_directory in nodes.iter().flat_map(|node| &node.directories) {
        for entry in std::fs::read_dir(log_directory.path()).context("listing a log directory")? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(&format!("{topic}-")) {
                found.push(entry.path());
            }
        }
    }
    Ok(found)
}

/// Waits up to a second for background work, such as JIT compilation, to end.
pub(super) fn wait_until_idle(subjects: &[Subject]) -> anyhow::Result<()> {
    const INTERVAL: Duration = Duration::from_millis(100);
    const IDLE_CPU_S: f64 = 0.025;
    let used_s = || subjects.iter().map(|subject| cpu_s(&subject.cluster)).sum::<anyhow::Result<f64>>();
    for _ in 0..10 {
        let before_s = used_s()?;
        wait::pause(INTERVAL);
        if used_s()? - before_s < IDLE_CPU_S {
            break;
        }
    }
    Ok(())
}
