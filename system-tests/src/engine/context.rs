//! The test context of a scenario.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;

use super::workloads::has_acknowledged;
use crate::clients::operator::NewTopic;
use crate::clients::workload::{Clock, Load, LoadOptions, Producers};
use crate::cluster::backend::Loopback;
use crate::cluster::target::ClusterSpec;
use crate::cluster::{Cluster, Features, Layout};
use crate::report::view::View;
use crate::report::{Recorder, ScenarioRecord};
use crate::wait::{self, Probe};

/// The cluster spec, working directory and result recorder of one scenario.
#[derive(Debug)]
pub struct TestContext {
    pub(super) cast: ClusterSpec,
    pub(super) folder: PathBuf,
    pub(super) recorder: Arc<Recorder>,
    pub(super) timeout: Duration,
    pub(super) secure: bool,
    /// The seed of the scenario's random choices.
    pub seed: u64,
}

impl TestContext {
    /// Creates a standalone test context for a cluster that is already running.
    pub(crate) fn attach(cluster: &mut Cluster) -> anyhow::Result<Self> {
        let brokers = cluster.target().context("the cluster has no nodes")?;
        let cast = ClusterSpec { brokers, controller: None, next: None, backend: Arc::new(Loopback) };
        let recorder = Arc::new(Recorder::new(Clock::start(), View::lines(), ScenarioRecord::default()));
        cluster.record(&recorder);
        Ok(Self { cast, folder: PathBuf::new(), recorder, timeout: wait::TIMEOUT, secure: false, seed: 0 })
    }

    pub(crate) fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    pub(crate) fn shared_recorder(&self) -> Arc<Recorder> {
        Arc::clone(&self.recorder)
    }

    /// Whether any node runs Apache Kafka.
    pub(crate) fn has_apache_kafka(&self) -> bool {
        self.cast.controller.iter().chain([&self.cast.brokers]).any(|target| target.name() == "apache-kafka")
    }

    /// The directory for the scenario's files.
    pub(crate) fn directory(&self) -> &Path {
        &self.folder
    }

    /// Starts a cluster and waits until it responds.
    ///
    /// # Errors
    /// When it does not start or respond.
    pub fn cluster(&self, layout: &Layout) -> anyhow::Result<Cluster> {
        self.cluster_with(layout, false, Features::default())
    }

    pub(crate) fn cluster_with(
        &self,
        layout: &Layout,
        separate_controller: bool,
        features: Features,
    ) -> anyhow::Result<Cluster> {
        let mut cast = self.cast.clone();
        if separate_controller {
            cast.controller.get_or_insert_with(|| Arc::clone(&self.cast.brokers));
        }
        let features = Features { secure: self.secure || features.secure, ..features };
        let security = if features.secure { " with SASL_SSL and ACLs" } else { "" };
        self.step(&format!("start {} node(s){security}", layout.nodes), || {
            let mut cluster = Cluster::start_with(&self.folder, layout, &cast, features)?;
            cluster.record(&self.recorder);
            Ok(cluster)
        })
    }

    /// Runs `step`, and records it under `name`.
    ///
    /// # Errors
    /// When `step` fails.
    pub fn step<T>(&self, name: &str, step: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
        self.recorder.step(name, step)
    }

    /// Waits for a condition, and records the wait as a step.
    ///
    /// # Errors
    /// When the condition does not become true before the timeout.
    pub fn until<T>(
        &self,
        condition: &str,
        probe: impl FnMut() -> anyhow::Result<Probe<T>>,
    ) -> anyhow::Result<T> {
        self.step(condition, || Ok(wait::until(self.timeout, probe)?))
    }

    /// Creates a topic. This retries, since restarted brokers may not have registered yet.
    ///
    /// # Errors
    /// When the cluster still refuses at the timeout.
    pub fn create(&self, cluster: &Cluster, topic: &NewTopic) -> anyhow::Result<()> {
        let operator = cluster.operator();
        self.until(&format!("create topic {}", topic.name), || {
            if operator.partitions(&topic.name)?.is_none() {
                operator.create_topic(topic)?;
            }
            Ok(Probe::Ready(()))
        })
    }

    /// The timeout for each awaited condition.
    #[must_use]
    pub const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Starts a producer workload on the cluster.
    ///
    /// # Errors
    /// When the client refuses its settings.
    pub fn load(&self, cluster: &Cluster, load: &Load) -> anyhow::Result<Producers> {
        self.load_with(cluster, load, LoadOptions::default())
    }

    /// Stops a producer workload whose records will not be checked.
    pub fn give_up(&self, producers: Producers) {
        self.recorder.load(&producers.abandon());
    }

    /// Waits until `more` additional records have been acknowledged to the producers.
    ///
    /// # Errors
    /// When the wait times out.
    pub fn progress(&self, what: &str, producers: &Producers, more: u64) -> anyhow::Result<()> {
        let goal = producers.acknowledged() + more;
        self.until(what, || Ok(has_acknowledged(producers, goal)))
    }

    /// The clock used for the times in the scenario's report.
    #[must_use]
    pub fn clock(&self) -> Clock {
        self.recorder.clock()
    }
}
