//! Injects faults into the simulation and repairs them. A fault destroys records only if another replica still has
//! them.

use metadata::MetadataImage;
use metadata::image::ConfigResource;
use rand::RngExt as _;
use storage::{DirectoryUnavailable, State};
use uuid::Uuid;
use wire::ids::BrokerId;

use super::broker::Disk;
use super::{BROKERS, MIN_ISR, TOPIC, World};
use crate::replica::role::Event;

impl World {
    pub(super) fn inject_fault(&mut self, id: i32) {
        let broker = &self.brokers[&id];
        let is_alive = broker.is_alive;
        let is_online = broker.is_ready && broker.disk == Disk::Online;
        match self.random.random_range(0..16) {
            0..8 if !is_alive => self.wipe(id),
            0..2 => self.crash(id),
            2 => {
                self.crash(id);
                self.wipe(id);
            }
            3 => {
                self.crash(id);
                self.lose_unsynced(id);
            }
            4 | 5 => self.broker(id).is_leaving = true,
            6 if is_online => self.impair(id, Disk::Offline),
            7 if is_online => self.impair(id, Disk::Stalled),
            8 | 9 => self.cut_off = Some(id),
            10 => self.activate_controller(),
            11 => {
                self.partition().isr.clone().into_iter().for_each(|replica| self.crash(replica.0));
                self.lose_unsynced(id);
            }
            12..15 => self.saturate(id),
            15 => (1..=BROKERS).for_each(|id| self.saturate(id)),
            _ => {}
        }
    }

    /// Fills a broker's disk, sometimes including its reserved space.
    pub(super) fn saturate(&mut self, id: i32) {
        if self.brokers[&id].disk == Disk::Online {
            let reserve = self.random.random_range(0..30_usize).saturating_sub(5);
            self.trace(format_args!("broker {id}: disk is saturated, with a reserve of {reserve}"));
            let broker = self.broker(id);
            (broker.disk, broker.reserve) = (Disk::Saturated, reserve);
        }
    }

    pub(super) fn repair(&mut self, id: i32) {
        self.broker(id).has_stale_metadata = false;
        self.cut_off.take_if(|cut_off| *cut_off == id);
        if !self.brokers[&id].is_alive {
            self.start(id);
        } else {
            self.broker(id).disk = Disk::Online;
        }
    }

    /// Whether a replica may have lost records while the controller still considers its log complete. Removing a
    /// replica could then delete the last copy of those records.
    pub(super) fn has_hidden_loss(&self) -> bool {
        self.lost_power.is_some() || self.brokers.values().any(|broker| broker.has_unreported_loss)
    }

    fn crash(&mut self, id: i32) {
        self.stop(id, false);
        let epoch = self.brokers[&id].epoch;
        if self.random.random_bool(0.5) {
            self.decide(|draft| draft.fence_dead(BrokerId(id), epoch));
        }
    }

    fn impair(&mut self, id: i32, disk: Disk) {
        self.trace(format_args!("broker {id}: disk is {disk:?}"));
        self.broker(id).disk = disk;
        self.step(id, impaired());
    }

    /// Replaces the disk of a stopped broker, or removes only the partition's directory.
    fn wipe(&mut self, id: i32) {
        if self.lost_power.is_some()
            || !self.partition().replicas.iter().any(|other| self.backs_up(*other, id))
        {
            return;
        }
        let new_disk = self.random.random_bool(0.5).then(|| Uuid::from_u128(self.random.random()));
        self.trace(format_args!("broker {id} loses its log, new disk: {}", new_disk.is_some()));
        let broker = self.broker(id);
        broker.remove_log();
        broker.has_unreported_loss = true;
        if let Some(directory) = new_disk {
            (broker.directory, broker.stopped_cleanly) = (directory, false);
        }
    }

    /// Simulates a power loss on the stopped broker `id` by dropping some of its unsynced records. Does nothing if
    /// the cluster is not required to survive that: KIP-966 tolerates such a loss on at most `min.insync.replicas` -
    /// 1 replicas at a time.
    fn lose_unsynced(&mut self, id: i32) {
        let partition = self.partition();
        let image = &self.versions.last().unwrap().0;
        let mut complete = partition.isr.iter().chain(&partition.eligible);
        if self.brokers[&id].is_alive
            || self.has_hidden_loss()
            || partition.is_reassigning()
            || !partition.replicas.contains(&BrokerId(id))
            || !tolerates_power_loss(image)
            || !complete.any(|other| self.backs_up(*other, id))
        {
            return;
        }
        let log = &mut self.brokers.get_mut(&id).unwrap().log;
        let kept = self.random.random_range(log.synced..=log.records.len());
        log.truncate(kept);
        self.trace(format_args!("broker {id} loses power and keeps {kept} records"));
        self.lost_power = Some(id);
    }

    /// Whether broker `other` stays a replica and has all of broker `id`'s acknowledged and in-flight records.
    fn backs_up(&self, other: BrokerId, id: i32) -> bool {
        let is_assigned = |image: &MetadataImage| {
            image.partition(self.topic, 0).is_some_and(|partition| partition.replicas.contains(&other))
        };
        let mut in_flight = self.produced.iter().filter(|(.., at, record)| self.has(id, *at, *record));
        other.0 != id
            && !self.partition().removing.contains(&other)
            && self.versions[self.brokers[&other.0].version..].iter().all(|(image, _)| is_assigned(image))
            && self.has_all(other.0)
            && in_flight.all(|(.., at, record)| self.has(other.0, *at, *record))
    }
}

pub(super) fn impaired() -> Event {
    Event::Impaired(DirectoryUnavailable {
        path: "/d".into(),
        state: State::Saturated,
        reason: "fault".into(),
    })
}

fn tolerates_power_loss(image: &MetadataImage) -> bool {
    let own = image.config(&ConfigResource::Topic(TOPIC.into()), MIN_ISR);
    let has_overrides = image.configured().any(|it| matches!(it, ConfigResource::Broker(Some(_))));
    let inherited = image.config(&ConfigResource::Broker(None), MIN_ISR).filter(|_| !has_overrides);
    image.feature("eligible.leader.replicas.version") > 0
        && own.or(inherited).is_some_and(|value| value != "1")
}
