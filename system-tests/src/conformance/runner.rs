//! Gets the responses to a request sequence, either from a running broker or from Kafka's recorded responses.

use std::path::Path;

use anyhow::Context as _;
use serde_json::Value;

use super::broker::Broker;
use super::cluster::TestCluster;
use super::compare::without_messages;
use super::recording::Recordings;
use super::script::{Listener, Scope, Sequence};
use super::session::{self, Client};
use crate::cluster::target::ClusterSpec;
use crate::protocol::notation;

/// One of the two broker implementations being compared: Apache Kafka or Plimsoll.
pub(super) struct Implementation<'a> {
    /// A standalone broker shared by all test threads. `None` if no selected test needs it.
    pub(super) node: Option<Broker>,
    /// The spec of the cluster that each runner starts, if any sequence needs a cluster.
    pub(super) spec: Option<ClusterSpec>,
    /// The directory that contains `server.properties` and `cluster.properties`.
    pub(super) directory: &'a Path,
}

/// Where responses come from: a running broker or its recordings.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Live(&'a Implementation<'a>),
    Recorded(&'a Recordings),
}

/// Runs test sequences on one thread. It reuses its connection and cluster from one sequence to the next, and
/// replaces them after an error.
pub(super) struct Runner<'a> {
    source: Source<'a>,
    client: Option<Client>,
    cluster: Option<ConnectedCluster>,
}

struct ConnectedCluster {
    cluster: TestCluster,
    leader: Broker,
    client: Client,
}

impl<'a> Runner<'a> {
    pub(super) const fn new(source: Source<'a>) -> Self {
        Self { source, client: None, cluster: None }
    }

    pub(super) fn run(&mut self, sequence: &Sequence, expected: &[Value]) -> anyhow::Result<Vec<Value>> {
        match self.source {
            Source::Recorded(recordings) => recordings.outcomes(sequence),
            Source::Live(live) if sequence.scope == Scope::Cluster => {
                self.run_on_cluster(live, sequence, expected)
            }
            Source::Live(live) => self.run_on_node(live, sequence, expected),
        }
    }

    /// Runs a sequence twice to detect flakiness. Returns the outcomes, and the first step whose `until` condition
    /// is unmet or whose outcome differs between the runs.
    pub(super) fn run_twice(&mut self, sequence: &Sequence) -> anyhow::Result<(Vec<Value>, Option<String>)> {
        let first = self.run(sequence, &[])?;
        let second = self.run(sequence, &[])?;

        let mut pairs = sequence.steps.iter().zip(first.iter().zip(&second));
        let changed = pairs.find(|(_, (first, second))| {
            first.get(session::UNMET).is_some() || without_messages(first) != without_messages(second)
        });
        let changed = changed.map(|(step, (first, second))| {
            format!("{}: {step}\n  {}\n  {}", step.origin, notation::print(first), notation::print(second))
        });
        Ok((first, changed))
    }

    fn run_on_node(
        &mut self,
        live: &Implementation<'_>,
        sequence: &Sequence,
        expected: &[Value],
    ) -> anyhow::Result<Vec<Value>> {
        let broker = live.node.as_ref().context("the single node was not started")?;
        let mut client =
            self.client.take().map_or_else(|| Client::open(broker.address(Listener::Broker)), Ok)?;

        let outcomes = session::run(broker, &mut client, None, &sequence.steps, expected)?;
        self.client = Some(client);
        Ok(outcomes)
    }

    fn run_on_cluster(
        &mut self,
        live: &Implementation<'_>,
        sequence: &Sequence,
        expected: &[Value],
    ) -> anyhow::Result<Vec<Value>> {
        let mut connected = self.cluster.take().map_or_else(|| ConnectedCluster::start(live), Ok)?;
        let ConnectedCluster { cluster, leader, client } = &mut connected;

        let outcomes = session::run(leader, client, Some(cluster), &sequence.steps, expected);
        let outcomes = outcomes.map_err(|error| match cluster.death() {
            Some(death) => error.context(death),
            None => error,
        })?;
        self.cluster = Some(connected);
        Ok(outcomes)
    }
}

impl ConnectedCluster {
    fn start(live: &Implementation<'_>) -> anyhow::Result<Self> {
        let spec = live.spec.as_ref().context("no program was prepared for a cluster")?;
        let (cluster, leader) = TestCluster::start(spec, live.directory).context("starting a cluster")?;
        let client = Client::open(leader.address(Listener::Broker))?;
        Ok(Self { cluster, leader, client })
    }
}
