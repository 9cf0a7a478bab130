//! Actions on processes and their network.

use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;

use anyhow::ensure;
use rustix::process::Signal;

use super::Injector;
use super::disk::{FILES_DELETED, FILLED};
use crate::cluster::{Disk, MountedStore, tail};
use crate::plan::action::NodeAction;
use crate::wait::{self, Probe};

/// The minimum timeout for stopping a node. It allows for a controlled shutdown, which waits up to 30 s for
/// replicas to catch up.
pub(super) const STOP_TIMEOUT_MIN: Duration = Duration::from_secs(45);
/// The timeout for stopping a node with a hung disk. It is short, because such a node cannot finish its shutdown.
const STOP_TIMEOUT_HANGING: Duration = Duration::from_secs(10);
/// How many lines at the end of a node's log are searched for the reason why it refused to start.
const REFUSAL_LINES: usize = 8;
/// The exit code of a JVM after SIGTERM.
const TERMINATED: i32 = 143;

impl Injector<'_> {
    pub(super) fn on_nodes(&mut self, action: NodeAction, ids: &[i32]) -> anyhow::Result<()> {
        match action {
            NodeAction::Isolate => {
                ensure!(
                    ids.len() < self.cluster.nodes().len() || self.cluster.has_separate_controller(),
                    "no other node is left to be cut off from"
                );
                return self.cluster.split(ids);
            }
            NodeAction::CloseControllerPort => return self.cluster.close_controller_ports(ids),
            NodeAction::ChangeAddress => return self.change_addresses(ids),
            // Kill all nodes before any disk discards its unsynced data, to simulate a simultaneous outage.
            NodeAction::PowerLoss => ids.iter().try_for_each(|id| self.kill(*id, "power lost"))?,
            // Remove the faults from all nodes first, because restoring deleted files needs a controller quorum.
            NodeAction::Heal => {
                self.cluster.remove_client_faults(ids);
                if ids.len() == self.cluster.nodes().len() {
                    self.cluster.store_mut().map_or(Ok(()), MountedStore::repair)?;
                }
                ids.iter().try_for_each(|id| self.remove_faults(*id))?;
            }
            _ => {}
        }
        ids.iter().try_for_each(|id| self.on_node(action, *id))
    }

    fn on_node(&mut self, action: NodeAction, id: i32) -> anyhow::Result<()> {
        match action {
            NodeAction::Kill => self.kill(id, "killed"),
            NodeAction::Stop => self.stop(id),
            NodeAction::Terminate => {
                self.signal(id, Signal::TERM)?;
                // Resume the node in case it is paused, so that it can handle SIGTERM.
                self.cluster.find(id)?.signal(Signal::CONT);
                Ok(())
            }
            NodeAction::Start => self.start(id),
            NodeAction::Restart => self.stop(id).and_then(|()| self.start(id)),
            NodeAction::Upgrade => {
                self.stop(id)?;
                self.cluster.node(id)?.upgrade(self.timeout)?;
                self.started(id);
                Ok(())
            }
            NodeAction::Pause => self.signal(id, Signal::STOP),
            NodeAction::Resume => self.signal(id, Signal::CONT),
            NodeAction::PowerLoss => {
                // Clear the "filled" mark: the file that filled the disk was never synced, so the power loss
                // discards it.
                self.state(id).marks.retain(|(_, mark)| *mark != FILLED);
                self.cluster.find(id)?.disks().try_for_each(Disk::lose_power)
            }
            NodeAction::RestoreFiles => self.restore_files(id),
            NodeAction::SetClock(ahead_s) => self.set_clock(id, ahead_s),
            NodeAction::Isolate => self.cluster.split(&[id]),
            NodeAction::CloseControllerPort => self.cluster.close_controller_ports(&[id]),
            NodeAction::ChangeAddress => self.change_addresses(&[id]),
            NodeAction::StartCopy => self.start_copy(id),
            NodeAction::DropDamaged => self.drop_damaged(id),
            NodeAction::ConfirmRemoval => self.confirm_removal(id),
            NodeAction::Heal if self.state(id).lost_files => self.restore_files(id),
            NodeAction::Heal => Ok(()),
        }
    }

    fn signal(&self, id: i32, signal: Signal) -> anyhow::Result<()> {
        let node = self.cluster.find(id)?;
        ensure!(node.is_running(), "node {id} is not running");
        node.signal(signal);
        Ok(())
    }

    /// Starts a node, and checks that it exits with an error whose last lines contain `cause`. In that text,
    /// `{directory}` is the path of its first log directory.
    pub(super) fn start_refused(&mut self, id: i32, cause: &str) -> anyhow::Result<()> {
        ensure!(!self.cluster.find(id)?.is_running(), "node {id} is running");
        let cause = &cause.replace("{directory}", &self.cluster.disk(id, 0)?.path().to_string_lossy());
        self.state(id).down = Some("stopped");
        let operator = self.cluster.operator();
        let node = self.cluster.node(id)?;
        let logged = node.log().len();
        node.start()?;
        let refused = wait::until(self.timeout, || {
            let Some(status) = node.ended() else {
                return Ok(match operator.brokers_known_to(id)? {
                    0 => Probe::NotYet("it is starting".into()),
                    _ => Probe::Hopeless("it serves clients".into()),
                });
            };
            let message = tail(node.log().get(logged..).unwrap_or_default(), REFUSAL_LINES);
            if status.success() || !message.contains(cause) {
                return Ok(Probe::Hopeless(format!("{status}: {message}")));
            }
            Ok(Probe::Ready(()))
        });
        node.kill();
        Ok(refused?)
    }

    fn kill(&mut self, id: i32, reason: &'static str) -> anyhow::Result<()> {
        self.cluster.node(id)?.kill();
        self.state(id).down = Some(reason);
        Ok(())
    }

    pub(super) fn stop(&mut self, id: i32) -> anyhow::Result<()> {
        let hangs = self.cluster.find(id)?.disks().any(Disk::hangs);
        let timeout = if hangs { STOP_TIMEOUT_HANGING } else { self.timeout.max(STOP_TIMEOUT_MIN) };
        self.state(id).down = Some("stopped");
        let Some(status) = self.cluster.node(id)?.stop(timeout)? else { return Ok(()) };
        let is_orderly = status.success()
            || status.code() == Some(TERMINATED)
            || status.signal() == Some(Signal::TERM.as_raw());
        ensure!(
            is_orderly || self.state(id).may_exit,
            "node {id} failed while it stopped ({status}): {}",
            tail(&self.cluster.find(id)?.log(), 1)
        );
        Ok(())
    }

    pub(super) fn start(&mut self, id: i32) -> anyhow::Result<()> {
        let node = self.cluster.node(id)?;
        if !node.is_running() {
            node.start()?;
            self.started(id);
        }
        Ok(())
    }

    fn started(&mut self, id: i32) {
        let state = self.state(id);
        state.down = None;
        state.needs_restart = false;
        state.may_exit = state.lost_files;
    }

    fn set_clock(&mut self, id: i32, ahead_s: i64) -> anyhow::Result<()> {
        self.cluster.find(id)?.set_clock(ahead_s)?;
        self.state(id).clock_ahead_s = ahead_s;
        Ok(())
    }

    fn restore_files(&mut self, id: i32) -> anyhow::Result<()> {
        let node = self.cluster.node(id)?;
        ensure!(node.is_running() && !node.is_paused(), "node {id} is not running");
        ensure!(!node.disks().any(Disk::hangs), "a disk of node {id} hangs");
        wait::until(self.timeout, || node.restore_files().map(Probe::Ready))?;
        self.mark_files_restored(id);
        Ok(())
    }

    pub(super) fn format_replaced(&mut self, id: i32) -> anyhow::Result<()> {
        self.cluster.find(id)?.format_replaced()?;
        self.mark_files_restored(id);
        Ok(())
    }

    pub(super) fn mark_files_restored(&mut self, id: i32) {
        let state = self.state(id);
        state.lost_files = false;
        state.marks.retain(|(_, mark)| *mark != FILES_DELETED);
    }

    /// Removes all faults from a node and makes sure that it is running. This is [`NodeAction::Heal`] without the
    /// step that restores deleted files from the broker's open descriptors.
    fn remove_faults(&mut self, id: i32) -> anyhow::Result<()> {
        let node = self.cluster.find(id)?;
        node.disks().try_for_each(|disk| self.reset(id, disk))?;
        node.signal(Signal::CONT);
        let process = node.process_id().filter(|_| node.is_running());
        if self.cluster.isolated().contains(&id) {
            let others: Vec<_> =
                self.cluster.isolated().iter().copied().filter(|other| *other != id).collect();
            self.cluster.split(&others)?;
        }
        let firewalled: Vec<_> =
            self.cluster.firewalled().iter().copied().filter(|other| *other != id).collect();
        self.cluster.close_controller_ports(&firewalled)?;
        if self.state(id).clock_ahead_s != 0 {
            self.set_clock(id, 0)?;
        }
        let state = self.state(id);
        state.marks.retain(|(_, mark)| *mark == FILES_DELETED);
        let is_restorable = process.is_some() && process == state.lost_files_open_in && !state.needs_restart;
        let needs_format = state.lost_files && !is_restorable;
        if state.needs_restart || needs_format {
            self.kill(id, "killed")?;
        }
        if needs_format {
            self.format_replaced(id)?;
        }
        self.start(id)
    }
}
