//! The cluster used by conformance test cases marked `cluster`. It has two brokers, and a separate controller that
//! keeps running while the brokers are paused or stopped.
//!
//! Broker 1 gets the cases' requests and leads every partition. Broker 2 follows the internal topics, so a
//! coordinator's write is committed only once broker 2 has fetched it.

mod coordinators;

use std::path::Path;

use anyhow::{Context as _, ensure};
use rustix::process::Signal;

use super::broker::{Broker, Process};
use super::script::Operation;
use super::session::Client;
use crate::cluster::target::ClusterSpec;
use crate::cluster::{Layout, Node};
use crate::wait::{self, Probe, TIMEOUT};
use coordinators::Coordinators;

/// The node that receives the cases' requests, in both the cluster and the single-node setup.
pub(super) const LEADER: i32 = 1;
const FOLLOWER: i32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Running,
    FollowerPaused,
    Stopped,
}

pub(super) struct TestCluster {
    process: Process,
    coordinators: Coordinators,
    state: State,
}

impl TestCluster {
    /// Starts the cluster using the `.properties` files in `directory`. Returns the cluster and the addresses of
    /// broker 1, which receives the test requests.
    pub(super) fn start(spec: &ClusterSpec, directory: &Path) -> anyhow::Result<(Self, Broker)> {
        let spec = ClusterSpec { controller: Some(spec.brokers.clone()), ..spec.clone() };
        let files = ["server.properties", "cluster.properties"].map(|name| directory.join(name));
        let process = Process::start(&spec, Layout::new(2, 1), &files)?;

        let leader = process.address()?;
        let follower = process.cluster.find(FOLLOWER)?.address;
        let coordinators = Coordinators::create(leader, follower)?;

        let controller = process.cluster.separate_controller().context("the cluster has no controller")?;
        let broker = Broker::connect(leader)?.with_controller(controller.address.ip());
        Ok((Self { process, coordinators, state: State::Running }, broker))
    }

    /// Applies an operation, such as a pause or a failover, and waits until it has taken effect. `client` must be
    /// connected to the leader broker, and is reconnected when the brokers restart.
    pub(super) fn apply(&mut self, operation: Operation, client: &mut Client) -> anyhow::Result<()> {
        ensure!(
            (self.state == State::Stopped) == (operation == Operation::Start),
            "`stop` must be followed by `start`, and `start` must follow `stop`"
        );

        match operation {
            Operation::Pause => self.pause(client),
            Operation::Resume => self.resume(),
            Operation::Failover => self.fail_over(client),
            Operation::Stop => self.stop(),
            Operation::Start => self.start_brokers(client),
        }
    }

    /// Resumes or restarts any brokers that a test sequence left paused or stopped.
    pub(super) fn restore(&mut self, client: &mut Client) -> anyhow::Result<()> {
        match self.state {
            State::Running => Ok(()),
            State::FollowerPaused => self.resume(),
            State::Stopped => self.start_brokers(client),
        }
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.state == State::Stopped
    }

    /// If a broker has exited unexpectedly, returns a message that names the broker and quotes the end of its log.
    pub(super) fn death(&self) -> Option<String> {
        self.process.cluster.death()
    }

    fn pause(&mut self, client: &mut Client) -> anyhow::Result<()> {
        self.node(FOLLOWER)?.signal(Signal::STOP);
        self.state = State::FollowerPaused;
        let id = self.node(FOLLOWER)?.process_id().context("the follower is not running")?;
        wait::until(TIMEOUT, || Ok(Probe::holds(is_stopped(id)?, || "the follower still runs".to_owned())))?;
        coordinators::complete_waiting_fetch(client)
    }

    fn resume(&mut self) -> anyhow::Result<()> {
        self.continue_follower()?;
        self.coordinators.commit_writes(LEADER)
    }

    /// Moves the coordinators to the follower and back. If the follower is paused, it is elected leader before it is
    /// resumed, so that the old leader must truncate everything written since the pause.
    fn fail_over(&mut self, client: &mut Client) -> anyhow::Result<()> {
        coordinators::elect(client, [FOLLOWER, LEADER])?;
        self.continue_follower()?;
        self.coordinators.commit_writes(FOLLOWER)?;

        coordinators::elect(client, [LEADER, FOLLOWER])?;
        self.coordinators.commit_writes(LEADER)
    }

    /// Stops both brokers, the follower first so that leadership does not move to it.
    fn stop(&mut self) -> anyhow::Result<()> {
        self.state = State::Stopped;
        for id in [FOLLOWER, LEADER] {
            self.node(id)?.stop(TIMEOUT)?;
        }
        Ok(())
    }

    fn start_brokers(&mut self, client: &mut Client) -> anyhow::Result<()> {
        self.process.cluster.revive().context("starting the brokers")?;
        self.state = State::Running;

        client.reconnect()?;
        coordinators::await_isr(client)?;
        self.coordinators.commit_writes(LEADER)
    }

    fn continue_follower(&mut self) -> anyhow::Result<()> {
        self.node(FOLLOWER)?.signal(Signal::CONT);
        self.state = State::Running;
        Ok(())
    }

    fn node(&mut self, id: i32) -> anyhow::Result<&mut Node> {
        self.process.cluster.node(id)
    }
}

/// Whether every thread of the process has stopped. SIGSTOP takes effect asynchronously.
fn is_stopped(process_id: u32) -> std::io::Result<bool> {
    for thread in std::fs::read_dir(format!("/proc/{process_id}/task"))? {
        if !std::fs::read_to_string(thread?.path().join("status"))?.contains("\nState:\tT") {
            return Ok(false);
        }
    }
    Ok(true)
}
