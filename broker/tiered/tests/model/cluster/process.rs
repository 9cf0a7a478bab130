//! Starts and stops a node, as `node/` and `replica/manager/local_log.rs` do.

use std::fs::File;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use rustix::fs::{FallocateFlags, fallocate};
use storage::{BallastFailure, LogManager, PartitionLog, Placement, StorageConfig};
use tiered::Tier;
use wire::ids::{BrokerId, LeaderEpoch};

use super::Cluster;
use super::node::{Process, Replica};
use crate::model::failure::{Checked, fail, require};
use crate::model::machine::{CLUSTER_ID, Job, ready};
use crate::model::sequence::Shutdown;

impl Cluster<'_> {
    /// Starts a stopped node. Returns `false` if it was already running or failed to start.
    pub(super) fn start(&mut self, node: usize) -> Checked<bool> {
        if self.nodes[node].process.is_some() {
            return Ok(false);
        }
        self.allocate_ballast(node);
        let manager = match ready(LogManager::start(self.storage_config(node))) {
            Ok(manager) => manager,
            Err(_) if self.is_impaired(node) => return Ok(false),
            Err(error) => fail!(Refused, "node {node} does not start: {error}"),
        };
        manager.configure_scrubber(u64::MAX, Duration::ZERO);
        let relocation = self.machine.take_spawned();

        let log = match self.open_log(&manager) {
            Ok(log) => log,
            Err(error) => {
                stop_manager(&manager, relocation);
                require!(self.is_impaired(node), Refused, "node {node} cannot open its log: {error}");
                return Ok(false);
            }
        };
        if std::mem::take(&mut self.nodes[node].has_lost_power) {
            self.accept_power_loss(node, &log);
        }

        let tier = Tier::open(&self.machine.store().config(), CLUSTER_ID, 8).unwrap();
        tier.save_identity_in(self.machine.metadata_directory(node));
        let replica = Replica { remote: tier.log(log.clone()), manager, log, tier };
        self.nodes[node].process =
            Some(Process { replica, is_idle: true, relocation, compaction: None, round: None, repair: None });
        if self.setup.replicas == 1 {
            self.truncate_unsynced(node)?;
        }
        Ok(true)
    }

    /// Truncates the log at the first range of unsynced records that a power loss destroyed, as
    /// `replica/manager/damage.rs` does. The transaction markers that recovery appends afterwards get a new leader
    /// epoch.
    fn truncate_unsynced(&mut self, node: usize) -> Checked {
        let Replica { log, remote, .. } = self.replica(node).unwrap();
        let Some(hole) = self.unless_impaired(node, ready(log.first_unsynced_hole()))?.flatten() else {
            return Ok(());
        };
        if self.topic.was_tiered()
            && !self.run_remote(node, remote.confirmed_end()).is_ok_and(|end| end <= hole)
        {
            return Ok(());
        }
        let synced = self.nodes[node].synced;
        require!(hole.0 >= synced || self.nodes[node].was_corrupted, RecordMissing, "{hole} was synced");

        let allowed = &mut self.oracle.allowed;
        allowed.committed = allowed.committed.min(hole.0);
        allowed.expirable = allowed.expirable.min(hole.0);
        // Cancel any scheduled crash. If the node crashed during the truncation, the model could not tell which
        // transaction markers had been written.
        self.machine.disks(node).revive();
        let epoch = LeaderEpoch(self.oracle.epoch.0 + 1);
        let Some(truncated) = self.unless_impaired(node, ready(log.truncate_unsynced(epoch)))?.flatten()
        else {
            return Ok(());
        };
        let end = truncated.offsets.start.0;
        self.oracle.allowed.committed = self.oracle.allowed.committed.min(end);
        self.oracle.begin_epoch(self.nodes[node].followed, end);
        let state = &mut self.nodes[node];
        state.followed = epoch;
        state.synced = state.synced.min(end);
        state.harmed.split_off(&end);
        truncated
            .markers
            .iter()
            .try_for_each(|(id, commits)| self.record_recovered_marker(id.0 as usize, *commits))
    }

    fn storage_config(&self, node: usize) -> StorageConfig {
        StorageConfig {
            log_dirs: self.nodes[node].directories.clone(),
            node_id: BrokerId(node as i32),
            cluster_id: Some(CLUSTER_ID.to_owned()),
            ballast_bytes: self.setup.ballast_bytes,
            ballast_startup_failure: BallastFailure::Saturate,
            ..StorageConfig::default()
        }
    }

    /// Pre-creates the ballast file (reserved disk space), because letting the storage code write it would take
    /// longer than the rest of the test run.
    fn allocate_ballast(&self, node: usize) {
        for directory in self.nodes[node].directories.iter().filter(|directory| !directory.exists()) {
            std::fs::create_dir_all(directory).unwrap();
            if self.setup.ballast_bytes > 0 {
                let ballast = File::create(directory.join(".plimsoll_ballast")).unwrap();
                fallocate(&ballast, FallocateFlags::empty(), 0, self.setup.ballast_bytes).unwrap();
            }
        }
    }

    /// Opens or creates the log, with the topic's id and settings.
    pub(super) fn open_log(&self, manager: &LogManager) -> Result<PartitionLog, Box<dyn std::error::Error>> {
        let log = ready(manager.create(&self.topic.id, Placement::Any, self.topic.config()))?;
        if log.topic_id() != self.topic.id.topic_id {
            ready(log.set_topic_id(self.topic.id.topic_id))?;
        }
        Ok(log)
    }

    /// Records the losses that a power loss may cause: holes after the last sync, and the unsynced tail of a sole
    /// replica.
    fn accept_power_loss(&mut self, node: usize, log: &PartitionLog) {
        let synced = self.nodes[node].synced;
        let holes = log.damage().into_iter().flat_map(|damage| damage.offsets.start.0..damage.offsets.end.0);
        self.nodes[node].harmed.extend(holes.filter(|offset| *offset >= synced));

        if self.setup.replicas == 1 {
            let allowed = &mut self.oracle.allowed;
            allowed.committed = allowed.committed.min(log.end_offset().0.max(synced));
            allowed.expirable = allowed.expirable.min(allowed.committed);
        }
    }

    /// Stops the node. Returns whether it was running.
    pub(super) fn stop(&mut self, node: usize, mut how: Shutdown) -> bool {
        let is_last_in_sync = self.isr.iter().eq([&node]);
        if is_last_in_sync && self.setup.replicas > 1 && how != Shutdown::Clean {
            // For the last in-sync replica, simulate a kill instead of a power loss. A power loss could lose
            // committed records, and recovering them would need an unclean election.
            how = Shutdown::Kill;
        }
        if how != Shutdown::Clean {
            self.machine.disks(node).die();
        }

        let process = self.nodes[node].process.take();
        let has_run = process.is_some();
        if let Some(Process { replica, relocation, compaction, round, repair, .. }) = process {
            drop((round, repair, compaction));
            stop_manager(&replica.manager, relocation);
            if how == Shutdown::Clean && self.machine.disks(node).is_reliable() {
                self.nodes[node].synced = replica.log.end_offset().0;
            }
        }

        self.machine.disks(node).revive();
        if let Shutdown::PowerLoss(seed) = how {
            self.machine.disks(node).lose_power(seed);
            self.nodes[node].has_lost_power = true;
        }
        self.withdraw(node);
        has_run
    }

    /// Stops a node cleanly, applies `change`, and restarts the node.
    pub(super) fn restart_after(&mut self, node: usize, change: impl FnOnce(&mut Self)) -> Checked<bool> {
        self.stop(node, Shutdown::Clean);
        change(self);
        self.start(node)
    }

    pub(super) fn tear_down(&mut self) {
        for node in self.node_ids() {
            self.stop(node, Shutdown::Kill);
        }
    }
}

/// Stops the log manager. Resumes any paused replica move, because shutdown waits for the move to exit.
fn stop_manager(manager: &Arc<LogManager>, relocation: Option<Job>) {
    let mut stopping = pin!(manager.stop(None));
    if stopping.as_mut().now_or_never().is_none() {
        drop(relocation);
        ready(stopping);
    }
}
