//! Actions on the nodes' environment: their addresses, copies of their disks, and the remote store.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;

use super::Injector;
use super::node::STOP_TIMEOUT_MIN;
use crate::plan::action::{Disks, StoreAction};
use crate::wait::{self, Probe};

/// How long a duplicate broker, started from a copy of a node's disks, may try to register.
const COPY_LIFETIME: Duration = Duration::from_secs(5);

impl Injector<'_> {
    pub(super) fn on_store(&mut self, action: StoreAction) -> anyhow::Result<()> {
        let store = self.cluster.store_mut().context("the cluster has no remote storage")?;
        match action {
            StoreAction::Unmount => store.unmount(),
            StoreAction::Fill => store.fill(),
            StoreAction::Break => store.break_writes(),
            StoreAction::Repair => store.repair(),
        }
    }

    /// Restarts the nodes with different IP addresses. The KRaft voter set is static, so changing a controller's
    /// address restarts every node.
    pub(super) fn change_addresses(&mut self, ids: &[i32]) -> anyhow::Result<()> {
        let is_voter = !self.cluster.has_separate_controller();
        let affected = self.cluster.nodes().iter().filter(|node| is_voter || ids.contains(&node.id));
        let running: Vec<_> = affected.filter(|node| node.is_running()).map(|node| node.id).collect();
        // Signal all nodes first. If they stopped in turn, the last voters would have no quorum to approve
        // their shutdown.
        for id in &running {
            let node = self.cluster.find(*id)?;
            node.signal(Signal::TERM);
            // Resume the node in case it is paused, so that it can handle SIGTERM.
            node.signal(Signal::CONT);
        }
        // Wait for the nodes to exit before calling `stop`: it sends a second signal, which would abort a
        // controlled shutdown.
        wait::until(self.timeout.max(STOP_TIMEOUT_MIN), || {
            let left =
                self.cluster.nodes().iter().find(|node| running.contains(&node.id) && node.is_running());
            Ok(left
                .map_or(Probe::Ready(()), |node| Probe::NotYet(format!("node {} has not stopped", node.id))))
        })?;
        running.iter().try_for_each(|id| self.stop(*id))?;
        self.cluster.change_addresses(ids)?;
        running.iter().try_for_each(|id| self.start(*id))
    }

    pub(super) fn copy_disks(&mut self, id: i32, selected: Disks) -> anyhow::Result<()> {
        let disks = self.disks(id, selected)?;
        let copies = self.cluster.find(id)?.copy_disks(&disks)?;
        let names: Vec<_> = disks.iter().map(|disk| disk.name.clone()).collect();
        self.state(id).copies.extend(names.into_iter().zip(copies));
        Ok(())
    }

    /// Kills the node and restores the selected disks from the copies that `DiskAction::Copy` last made.
    pub(super) fn restore_copies(
        &mut self,
        id: i32,
        selected: Disks,
        names: &[String],
    ) -> anyhow::Result<()> {
        for name in names {
            ensure!(self.state(id).copies.contains_key(name), "no step has copied {name} of node {id}");
        }
        self.erase(id, selected, names, "restored from a copy")?;
        for disk in self.disks(id, selected)? {
            let copy = self.states.get(&id).and_then(|state| state.copies.get(&disk.name));
            copy.context("the copy is gone")?.copy_to(disk)?;
        }
        Ok(())
    }

    /// Starts a duplicate broker from a copy of broker `id`'s disks. Fails if the duplicate takes over the running
    /// broker's registration.
    pub(super) fn start_copy(&mut self, id: i32) -> anyhow::Result<()> {
        let operator = self.cluster.operator();
        let node = self.cluster.find(id)?;
        ensure!(node.is_running() && !node.is_paused(), "node {id} is not running");
        wait::until(self.timeout, || {
            Ok(Probe::holds(operator.advertised_host(id)?.is_some(), || format!("node {id} is fenced")))
        })?;

        let copy = node.start_copy()?;
        let started = Instant::now();
        let outcome = wait::until(self.timeout.max(2 * COPY_LIFETIME), || {
            if operator.advertised_host(id)? == Some(copy.ip.to_string()) {
                let reason = format!("the copy has replaced broker {id}, whose first process still runs");
                return Ok(Probe::Hopeless(reason));
            }
            Ok(match copy.process.ended() {
                Some(status) => Probe::Ready(format!("the copy of node {id} exited ({status})")),
                None if started.elapsed() >= COPY_LIFETIME => {
                    Probe::Ready(format!("the copy of node {id} was not admitted"))
                }
                None => Probe::NotYet("the copy runs".into()),
            })
        })?;
        self.notes.push(outcome);
        Ok(())
    }
}
