//! Which faults are in force, and which losses they allow.
//!
//! A partition must keep its records while fewer than `min.insync.replicas` nodes have lost data since the cluster was
//! last whole. If the loss of one node's data is the only event since then, any second replica is enough.

use std::collections::{BTreeMap, BTreeSet};

use super::World;
use crate::check;
use crate::os::disk::InodeId;
use crate::os::{DiskId, clock};
use crate::plan::NodeId;

pub(super) const OFFSETS: &str = "__consumer_offsets";
pub(super) const TRANSACTIONS: &str = "__transaction_state";
pub(super) const SHARES: &str = "__share_group_state";

#[derive(Default)]
pub(crate) struct Health {
    /// How many events are under way, and when the latest ended.
    pub(super) events: usize,
    pub(super) last_event_ms: u64,
    /// The same for the faults of each node.
    faults: BTreeMap<NodeId, (usize, u64)>,
    /// Whether every replica is in sync, and nothing has happened since.
    pub(super) is_whole: bool,
    pub(super) events_since_whole: usize,
    /// The nodes that have lost data since the cluster was whole.
    pub(super) losers: BTreeSet<NodeId>,
    /// Those of them whose data is gone, not only out of use for a time.
    destroyed: BTreeSet<NodeId>,
    /// The latest time at which a loss was not yet repaired.
    pub(super) last_loss_ms: Option<u64>,
    /// Whether a restore may have brought back damage that was repaired or dropped after the snapshot.
    pub(super) may_have_restored_damage: bool,
    /// The nodes with a changed byte or a bad sector, which only the scrubber may find.
    pub(super) corrupted: BTreeSet<NodeId>,
    /// The nodes on which a power loss may have torn a batch.
    pub(super) torn: BTreeSet<NodeId>,
    /// The nodes whose syncs may have failed since the cluster was whole. Until they have recovered their logs, the
    /// page cache may have the only copy of some records.
    pub(super) unwritten: BTreeSet<NodeId>,
    pub(super) needs_scrub: bool,
    /// Whether a transaction's marker or its coordinator's state may have been lost.
    pub(super) may_hang: bool,
    pub(super) may_have_strays: bool,
    /// The directories of future logs whose source was lost during the move.
    pub(super) abandoned_copies: BTreeSet<(DiskId, InodeId)>,
    /// Whether a share group may remember a share partition that `__share_group_state` has lost.
    pub(crate) may_lack_share_state: bool,
    pub(super) full_disks: usize,
    pub(super) last_trim_ms: u64,
    /// When the latest deletion of a topic ended; `u64::MAX` while one is under way.
    pub(super) last_deletion_ms: u64,
    pub(super) active_controller: NodeId,
}

impl Health {
    pub(crate) fn is_undisturbed_since(&self, node: NodeId, time_ms: u64) -> bool {
        self.faults.get(&node).is_none_or(|(count, ended_ms)| *count == 0 && *ended_ms < time_ms)
    }
}

/// An event that is under way until this is dropped.
pub(super) struct Disturbance {
    world: &'static World,
    nodes: Vec<NodeId>,
}

impl Disturbance {
    /// From now on, the event keeps `node` from working normally too.
    pub(super) fn extend_to(&mut self, node: NodeId) {
        self.world.health.borrow_mut().faults.entry(node).or_default().0 += 1;
        self.nodes.push(node);
    }
}

impl Drop for Disturbance {
    fn drop(&mut self) {
        let mut health = self.world.health.borrow_mut();
        health.events -= 1;
        health.last_event_ms = clock::now_ms();
        for node in &self.nodes {
            health
                .faults
                .entry(*node)
                .and_modify(|(count, ended_ms)| (*count, *ended_ms) = (*count - 1, clock::now_ms()));
        }
        self.world.changed.notify_waiters();
    }
}

impl World {
    /// Begins an event that keeps `nodes` from working normally.
    pub(super) fn disturb(&'static self, nodes: &[NodeId]) -> Disturbance {
        {
            let mut health = self.health.borrow_mut();
            health.events += 1;
            health.events_since_whole += 1;
            health.is_whole = false;
        }
        self.retries.borrow_mut().unsettle();
        self.allow_losses();
        let mut disturbance = Disturbance { world: self, nodes: Vec::new() };
        nodes.iter().for_each(|node| disturbance.extend_to(*node));
        disturbance
    }

    /// Notes that a broker has lost records. Unless they are destroyed, a partition's only replica must wait for them.
    pub(super) fn note_loss(&self, node: NodeId, is_destroyed: bool) {
        if self.plan.cluster.brokers.contains(&node) {
            let mut health = self.health.borrow_mut();
            health.losers.insert(node);
            health.destroyed.extend(is_destroyed.then_some(node));
            health.last_loss_ms = Some(clock::now_ms());
        }
        self.allow_losses();
    }

    fn allow_losses(&self) {
        let is_exceeded = |replicas: usize, min_in_sync: i64| {
            let health = self.health.borrow();
            match replicas {
                1 => !health.destroyed.is_empty(),
                _ if health.losers.len() == 1 && health.events_since_whole == 1 => false,
                _ => health.losers.len() >= replicas.min(min_in_sync as usize),
            }
        };
        let cluster = &self.plan.cluster;
        // Without ELR, the last replica in the ISR leads again whatever it has lost, as in Kafka.
        let tolerance = |min_in_sync: i64| if cluster.has_elr() { min_in_sync } else { 1 };
        for topic in &self.plan.topics {
            let min_in_sync = topic.setting("min.insync.replicas").parse().unwrap_or(1);
            if is_exceeded(topic.partitions[0].len(), tolerance(min_in_sync))
                || topic.setting("unclean.leader.election.enable") == "true"
            {
                self.allow_loss(&topic.name);
            }
        }
        let internal = [
            (OFFSETS, "offsets.topic", "min.insync.replicas"),
            (TRANSACTIONS, "transaction.state.log", "transaction.state.log.min.isr"),
            (SHARES, "share.coordinator.state.topic", "share.coordinator.state.topic.min.isr"),
        ];
        for (topic, prefix, min_in_sync) in internal {
            if is_exceeded(
                cluster.number(&format!("{prefix}.replication.factor")) as usize,
                tolerance(cluster.number(min_in_sync)),
            ) {
                self.allow_loss(topic);
            }
        }
    }

    /// Allows the loss of anything in a topic until the cluster is whole.
    pub(super) fn allow_loss(&self, topic: &str) {
        if !self.may_lose(topic) {
            tracing::info!("{topic:.20} may lose records");
            check::count("allowed losses");
        }
        let mut records = self.records.borrow_mut();
        let mut health = self.health.borrow_mut();
        health.may_hang = true;
        health.may_lack_share_state |= topic == SHARES;
        health.last_loss_ms = Some(clock::now_ms());
        match self.plan.topics.iter().position(|it| it.name == topic) {
            Some(index) => (0..self.plan.topics[index].partitions.len())
                .for_each(|partition| records.allow_loss((index, partition))),
            None if topic == OFFSETS => self.offsets.borrow_mut().validity.suspend(),
            None if topic == TRANSACTIONS => {
                records.transaction_validity.suspend();
                self.offsets.borrow_mut().validity.suspend();
            }
            None => {}
        }
        // Share state is kept by group, and refers to the topic's offsets.
        let mut shares = self.share_validity.get();
        shares.suspend();
        self.share_validity.set(shares);
    }

    pub(super) fn allow_every_loss(&self) {
        let names = self.plan.topics.iter().map(|topic| topic.name.as_str());
        names.chain([OFFSETS, TRANSACTIONS, SHARES]).for_each(|topic| self.allow_loss(topic));
    }

    pub(super) fn may_lose(&self, topic: &str) -> bool {
        let records = self.records.borrow();
        match self.plan.topics.iter().position(|it| it.name == topic) {
            Some(index) => records.histories[&(index, 0)].validity.is_suspended(),
            None if topic == OFFSETS => self.offsets.borrow().validity.is_suspended(),
            None if topic == TRANSACTIONS => records.transaction_validity.is_suspended(),
            None => self.share_validity.get().is_suspended(),
        }
    }

    pub(super) fn note_whole(&self) {
        tracing::info!("the cluster is whole");
        let mut shares = self.share_validity.get();
        let mut health = self.health.borrow_mut();
        if !health.losers.is_empty() || shares.is_suspended() {
            health.last_loss_ms = Some(clock::now_ms());
        }
        (health.is_whole, health.events_since_whole, health.needs_scrub) = (true, 0, false);
        health.losers.clear();
        health.unwritten.clear();
        health.may_have_restored_damage = false;
        health.destroyed.clear();
        let mut records = self.records.borrow_mut();
        records.histories.values_mut().for_each(|history| history.validity.resume());
        records.transaction_validity.resume();
        self.offsets.borrow_mut().validity.resume();
        shares.resume();
        self.share_validity.set(shares);
        self.changed.notify_waiters();
    }

    /// A replica has been, or will be, this far behind on the wall clock.
    pub(super) fn note_lag(&self, topic: usize, lag_ms: i64) {
        let retention_ms: i64 = self.plan.topics[topic].setting("delete.retention.ms").parse().unwrap_or(0);
        let mut records = self.records.borrow_mut();
        if records.rules[topic].is_compacted && lag_ms + 2 * records.skew_ms_max > retention_ms {
            records.rules[topic].may_miss_deletions = true;
        }
    }
}
