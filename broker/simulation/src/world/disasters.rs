//! Restoring the whole cluster from snapshots, and rebuilding it after the loss of its disks, as the manual describes.

use super::health::{OFFSETS, TRANSACTIONS};
use super::nodes::{CLUSTER_ID, Hold, STORE};
use super::{ADMIN, CLIENTS, World, address, within};
use crate::check::Kind;
use crate::check::records::Partition;
use crate::os::{self, clock};
use crate::plan::{Disaster, NodeId, Quorum};
use crate::{clients, network};

impl World {
    pub(super) fn take_snapshots(&self, nodes: &[NodeId]) -> Option<()> {
        for node in nodes.iter().filter(|node| !self.node(**node, |node| node.awaits_format)) {
            let copy =
                |(mount, disk)| (mount, os::with(|kernel| os::disk::Disk::snapshot(&kernel.disks[disk])));
            let disks = self.disks(*node).into_iter().map(copy).collect();
            self.node(*node, |node| node.snapshot = Some((clock::now_ms(), disks)));
        }
        nodes.first().map(drop)
    }

    pub(super) async fn suffer(&'static self, disaster: &Disaster) -> Option<()> {
        let was_whole = self.health.borrow().is_whole;
        let _disturbance = self.disturb(&self.plan.cluster.nodes());
        match *disaster {
            Disaster::Restore { late, delay_ms, is_in_place } => {
                self.restore(late, delay_ms, is_in_place).await
            }
            Disaster::LoseDisks { of_brokers, of_controllers } => {
                self.lose_disks(of_brokers, of_controllers, was_whole).await
            }
        }
    }

    /// Ends every node and client, and all that is on its way between them.
    async fn halt(&'static self, reboots: bool) -> Vec<Hold> {
        clients::stop(self);
        let nodes = self.plan.cluster.nodes();
        let holds = nodes.iter().map(|node| self.kill(*node)).collect();
        if reboots {
            nodes.iter().for_each(|node| self.boot(*node));
        }
        network::reset(address(CLIENTS), true);
        clock::sleep(1000).await;
        let mut health = self.health.borrow_mut();
        (health.may_hang, health.may_have_strays, health.may_lack_share_state) = (true, true, true);
        self.clients.borrow_mut().accepted_ms.clear();
        holds
    }

    async fn restore(&'static self, late: NodeId, delay_ms: u64, is_in_place: bool) -> Option<()> {
        let nodes = self.plan.cluster.nodes();
        let snapshots = nodes
            .iter()
            .map(|node| self.node(*node, |node| node.snapshot.clone()))
            .collect::<Option<Vec<_>>>()?;
        let first_ms = snapshots.iter().map(|(taken_ms, _)| *taken_ms).min()?;
        let last_ms = snapshots.iter().map(|(taken_ms, _)| *taken_ms).max()?;
        // The store is not restored, and lacks the records of a topic that was deleted since.
        if self.plan.cluster.is_tiered && self.health.borrow().last_deletion_ms >= first_ms {
            return None;
        }
        let mut holds = self.halt(!is_in_place).await;
        for (node, (_, disks)) in nodes.iter().zip(snapshots) {
            for (mount, snapshot) in disks {
                let disk = self.disk(*node, &mount);
                os::with(|kernel| kernel.disks[disk] = snapshot);
            }
        }
        // A snapshot can bring back a changed byte whose record was dropped since.
        let may_be_corrupt = !self.health.borrow().corrupted.is_empty();
        self.health.borrow_mut().needs_scrub |= may_be_corrupt;
        if ![Kind::RecordLost, Kind::RecordChanged, Kind::OffsetWentBack]
            .iter()
            .any(|kind| self.sabotages(*kind))
        {
            self.forget_since(first_ms);
            // The new replicas' snapshots may precede the move, and the old replicas' follow it.
            for topic in self.placements.borrow().moved_topics(first_ms, last_ms) {
                self.allow_loss(topic);
            }
        }
        let _late = holds.swap_remove(late - 1);
        drop(holds);
        clients::start(self);
        clock::sleep(delay_ms).await;
        Some(())
    }

    fn forget_since(&self, time_ms: u64) {
        let has_losers = !self.health.borrow().losers.is_empty();
        if has_losers || self.health.borrow().last_loss_ms.is_some_and(|loss_ms| loss_ms >= time_ms) {
            self.allow_every_loss();
            self.health.borrow_mut().may_have_restored_damage = true;
        }
        for topic in 0..self.plan.topics.len() {
            self.note_lag(topic, (clock::now_ms() - time_ms) as i64);
        }
        self.offsets.borrow_mut().on_restore(time_ms);
        let was_trimmed = self.health.borrow().last_trim_ms >= time_ms;
        for partition in self.partitions() {
            let mut records = self.records.borrow_mut();
            records.forget(partition, i64::MAX, time_ms);
            records.tear_transactions(time_ms);
            if was_trimmed {
                records.history(partition).trimmed_below = 0;
            }
        }
    }

    /// The offset up to which the store has a partition's records.
    fn stored_end(&self, (topic, partition): Partition) -> Option<i64> {
        let id = self.view.borrow().partition(&self.plan.topics[topic].name, partition)?.topic_id;
        let path = format!("{CLUSTER_ID}/v1/topics/{}/{partition}/segments", wire::ids::uuid_to_string(id));
        let store = self.disk(ADMIN, STORE);
        let manifests = os::with(|kernel| kernel.disks[store].list(&path));
        manifests
            .iter()
            .filter(|name| !name.contains('#'))
            .filter_map(|name| name.split('_').next()?.parse().ok())
            .max()
    }

    async fn lose_disks(
        &'static self,
        mut of_brokers: bool,
        mut of_controllers: bool,
        was_whole: bool,
    ) -> Option<()> {
        let cluster = &self.plan.cluster;
        if cluster
            .brokers
            .iter()
            .any(|node| self.is_controller(*node) && self.metadata_mount(*node).is_none())
        {
            (of_brokers, of_controllers) = (true, true);
        }
        let holds = self.halt(true).await;
        self.records.borrow_mut().tear_transactions(0);
        if !was_whole {
            self.allow_every_loss();
        } else if of_brokers {
            self.forget_local_records(of_controllers);
        }
        let quorum = if cluster.quorum == Quorum::Static { Quorum::Static } else { Quorum::Dynamic };
        for node in cluster.nodes() {
            let log_mounts = self.node(node, |node| node.log_mounts.clone());
            if of_brokers && of_controllers {
                let old_disk = self.plain_log_mounts(node).first().map(|mount| self.disk(node, mount));
                self.node(node, |node| node.old_disk = old_disk);
            }
            log_mounts.iter().filter(|_| of_brokers).for_each(|mount| self.mount_new_disk(node, mount));
            self.metadata_mount(node)
                .iter()
                .filter(|_| of_controllers)
                .for_each(|mount| self.mount_new_disk(node, mount));
            self.node(node, |node| node.snapshot = None);
            let is_forced = self.is_controller(node) && of_controllers && !of_brokers;
            self.format(
                node,
                quorum,
                if is_forced { "--ignore-formatted --force-new-quorum" } else { "--ignore-formatted" },
            )
            .await;
        }
        drop(holds);
        clock::sleep(20_000).await;
        within(120_000, self.rebuild()).await;
        clients::start(self);
        Some(())
    }

    fn forget_local_records(&self, has_lost_metadata: bool) {
        let task_ms = self.plan.cluster.number("remote.log.manager.task.interval.ms") as u64;
        let is_trim_stored = self.health.borrow().last_trim_ms + task_ms + 10_000 < clock::now_ms();
        self.allow_loss(OFFSETS);
        self.allow_loss(TRANSACTIONS);
        for partition in self.partitions() {
            let end = self.stored_end(partition);
            // After an earlier loss, the store may still have segments of the history that was lost.
            let has_one_history = self.records.borrow().histories[&partition].validity.covers(0);
            if !has_one_history || (end.is_none() && !has_lost_metadata) {
                self.allow_loss(&self.plan.topics[partition.0].name);
            }
            let mut records = self.records.borrow_mut();
            records.forget(partition, end.unwrap_or(0), u64::MAX);
            let history = records.history(partition);
            history.trimmed_below =
                if is_trim_stored { history.trimmed_below.min(end.unwrap_or(0)) } else { 0 };
        }
    }

    async fn rebuild(&self) {
        let replicas = self.plan.topics.iter().map(|topic| topic.partitions[0].len()).max().unwrap_or(1);
        for _ in 0..3 {
            if self
                .admin(&format!("rebuild-topics --allow-missing --replication-factor {replicas}"))
                .await
                .is_ok()
            {
                break;
            }
            clock::sleep(5000).await;
        }
        for topic in &self.plan.topics {
            let settings =
                topic.settings.iter().fold(String::new(), |all, (key, value)| format!("{all} {key}={value}"));
            let _ = self.admin(&format!("config set topic/{} {settings} --yes", topic.name)).await;
        }
    }

    pub(super) async fn return_disk(&'static self, node: NodeId) -> Option<()> {
        let disk = self.node(node, |node| if node.is_reconfigured { None } else { node.old_disk.take() })?;
        let _disturbance = self.disturb(&[node]);
        let mount = format!("disk{node}-old");
        os::with(|kernel| kernel.machines[node].mounts.insert(mount.clone(), disk));
        let mut mounts = self.node(node, |node| node.log_mounts.clone());
        mounts.push(mount);
        self.restart_with(node, mounts).await;
        Some(())
    }
}
