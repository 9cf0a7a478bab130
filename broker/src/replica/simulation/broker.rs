//! A simulated broker: the production `Role` state machine with a simulated log.

use std::collections::HashSet;

use metadata::MetadataImage;
use metadata::controller::{LogReport, LogState};
use metadata::image::ConfigResource;
use rand::RngExt as _;
use rand::rngs::StdRng;
use uuid::Uuid;
use wire::ids::{BrokerEpoch, BrokerId, DirectoryId, Offset, TopicIdPartition};

use super::faults::impaired;
use super::log::Log;
use super::network::Message;
use super::{MIN_ISR, TOPIC, World};
use crate::replica::manager::assignment;
use crate::replica::manager::log_report::{self, LocalLogs};
use crate::replica::role::{Event, Leadership, Outcome, Role};
use crate::replica::saturation::ReplicaView;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Disk {
    #[default]
    Online,
    /// The disk is full. The replica stays online only if the partition needs it.
    Saturated,
    /// The disk has failed. The broker reports this in its heartbeat's OfflineLogDirs.
    Offline,
    /// The disk hangs. The broker reports this through AssignReplicasToDirs.
    Stalled,
}

#[derive(Debug, Default)]
pub(super) struct Broker {
    pub(super) is_alive: bool,
    /// Whether the broker has reported any missing log to the controller, and so may lead or follow.
    pub(super) is_ready: bool,
    pub(super) is_leaving: bool,
    /// Whether metadata updates are withheld from the broker. Its requests still reach the controller.
    pub(super) has_stale_metadata: bool,
    pub(super) stopped_cleanly: bool,
    /// Whether the broker has lost its log and has not told the controller yet.
    pub(super) has_unreported_loss: bool,
    pub(super) has_log: bool,
    pub(super) disk: Disk,
    /// The number of records that still fit into the reserved space of a full disk.
    pub(super) reserve: usize,
    /// Whether the broker may use the reserved space to replicate from the leader.
    pub(super) uses_reserve: bool,
    pub(super) directory: Uuid,
    /// The directory ids that the broker has registered with the controller.
    pub(super) registered: HashSet<DirectoryId>,
    pub(super) incarnation: u128,
    pub(super) epoch: BrokerEpoch,
    /// The metadata version that the broker has applied, as an index into `World::versions`.
    pub(super) version: usize,
    pub(super) role: Role,
    pub(super) log: Log,
    pub(super) static_min_isr: usize,
}

impl Broker {
    pub(super) fn new(random: &mut StdRng) -> Self {
        let directory = Uuid::from_u128(random.random());
        Self { directory, static_min_isr: random.random_range(1..=3), ..Self::default() }
    }

    pub(super) fn remove_log(&mut self) {
        (self.has_log, self.log, self.role) = (false, Log::default(), Role::default());
    }

    /// Takes disk space for one record, and returns whether it fit. On a full disk it fits only if `from_reserve`
    /// is set and reserved space is left.
    pub(super) fn take_space(&mut self, from_reserve: bool) -> bool {
        if self.disk != Disk::Saturated {
            return true;
        }
        let fits = from_reserve && self.reserve > 0;
        self.reserve -= usize::from(fits);
        fits
    }

    pub(super) fn min_isr(&self, me: BrokerId, image: &MetadataImage) -> usize {
        use ConfigResource::{Broker, Topic};
        let levels = [Topic(TOPIC.into()), Broker(Some(me)), Broker(None)];
        let dynamic = levels.iter().find_map(|level| image.config(level, MIN_ISR));
        dynamic.map_or(self.static_min_isr, |value| value.parse().unwrap())
    }
}

impl LocalLogs for Broker {
    fn state(&self, _: &TopicIdPartition, _: DirectoryId) -> Option<LogState> {
        let state = if self.has_log { LogState::Open(self.log.log_end()) } else { LogState::Missing };
        matches!(self.role, Role::Idle | Role::Impaired(..)).then_some(state)
    }
}

impl World {
    /// Starts broker `id`, unless the controller still has a live session for its previous process.
    pub(super) fn start(&mut self, id: i32) {
        if self.register(id, self.directory_ids(id).usable) {
            self.trace(format_args!("broker {id} has started"));
            let version = self.versions.len() - 1;
            let broker = self.broker(id);
            (broker.is_alive, broker.stopped_cleanly, broker.version) = (true, false, version);
        }
    }

    pub(super) fn stop(&mut self, id: i32, cleanly: bool) {
        self.trace(format_args!("broker {id} stops, cleanly: {cleanly}"));
        let broker = self.broker(id);
        (broker.is_alive, broker.is_ready, broker.is_leaving) = (false, false, false);
        (broker.role, broker.stopped_cleanly) = (Role::default(), cleanly);
        broker.registered.clear();
        if broker.disk != Disk::Saturated {
            broker.disk = Disk::Online;
        }
        broker.incarnation += 1;
        if cleanly {
            broker.log.sync();
        }
    }

    pub(super) fn step(&mut self, id: i32, event: Event) {
        let broker = self.broker(id);
        let Outcome { high_watermark, propose, .. } = broker.role.transition(event);
        if let Some(Offset(moved)) = high_watermark {
            broker.log.high_watermark = broker.log.high_watermark.max(moved as usize);
        }
        if let Some(change) = propose {
            let incarnation = broker.incarnation;
            let broker_epoch = broker.epoch;
            self.messages.push(Message::Alter { from: id, incarnation, broker_epoch, change });
        }
        self.acknowledge();
    }

    pub(super) fn apply_metadata(&mut self, id: i32, version: usize) {
        if self.brokers[&id].has_stale_metadata {
            return;
        }
        let me = BrokerId(id);
        let now = self.instant();
        let image = self.versions[version].0.clone();
        self.broker(id).version = version;
        if !self.brokers[&id].is_ready {
            let missing = log_report::missing(&image, me, &self.brokers[&id]);
            self.deliver(Message::Report(LogReport::request(me, self.brokers[&id].epoch, missing)));
            let broker = self.broker(id);
            (broker.is_ready, broker.has_unreported_loss) = (true, false);
        }
        let Some(partition) = image.partition(self.topic, 0) else { return };
        let Some(assigned) = partition.directory_of(me) else { return self.broker(id).remove_log() };
        let Broker { disk, directory, has_log, .. } = self.brokers[&id];
        let min_isr = self.brokers[&id].min_isr(me, &image);
        let is_internal = self.is_internal;
        let view = ReplicaView { image: &image, partition, me, min_isr, is_internal };
        // On a saturated (full) disk, a broker creates a missing log only for an internal topic.
        let lacks_log = disk == Disk::Saturated && !has_log && !is_internal;
        let directory = match disk {
            Disk::Stalled => DirectoryId::LOST,
            _ if lacks_log => DirectoryId(directory),
            _ => view.directory(DirectoryId(directory), disk == Disk::Saturated),
        };
        if directory != assigned {
            self.assign_directory(id, directory);
        }
        self.broker(id).uses_reserve = directory.is_reserve();
        if disk == Disk::Saturated && (lacks_log || !view.has_role(directory)) {
            return self.step(id, impaired());
        }
        if matches!(disk, Disk::Stalled | Disk::Offline) {
            return;
        }
        let broker = self.broker(id);
        broker.has_log = true;
        let epoch = broker.role.leadership().map(Leadership::epoch);
        if partition.leader == Some(me) && epoch.is_none_or(|epoch| epoch < partition.leader_epoch) {
            broker.log.begin_epoch(partition.leader_epoch, broker.log.records.len());
        }
        let end = broker.log.end();
        let high_watermark = Offset(broker.log.high_watermark as i64);
        self.step(id, Event::Assigned { me, assignment: assignment(&view), end, high_watermark, now });
    }

    pub(super) fn report_logs(&mut self, id: i32) {
        let broker = &self.brokers[&id];
        let reports = log_report::leaderless(&self.versions[broker.version].0, BrokerId(id), broker);
        if broker.is_ready && !reports.is_empty() {
            self.messages.push(Message::Report(LogReport::request(BrokerId(id), broker.epoch, reports)));
        }
    }

    /// Appends a record on broker `id`, as a producer or as a coordinator. The record counts as acknowledged once the
    /// high watermark has passed it.
    pub(super) fn produce(&mut self, id: i32, is_coordinator: bool) {
        let now = self.instant();
        let broker = self.brokers.get_mut(&id).unwrap();
        let admits = |leader: &&Leadership| is_coordinator || leader.too_few_with_space().is_none();
        let Some(epoch) = broker.role.leadership().filter(admits).map(Leadership::epoch) else { return };
        if !broker.take_space(is_coordinator) {
            return;
        }
        let first = *self.leaders.entry(epoch).or_insert(id);
        assert_eq!(first, id, "two brokers take records in epoch {epoch}");
        self.next_record += 1;
        self.produced.push((id, epoch, broker.log.records.len(), self.next_record));
        broker.log.append((epoch, self.next_record));
        let end = broker.log.end();
        self.step(id, Event::Appended { end, now });
    }

    pub(super) fn fetch(&mut self, id: i32) {
        let broker = &self.brokers[&id];
        if let Role::Follower(following) = broker.role {
            let end = broker.log.records.len();
            let last = broker.log.latest();
            let broker_epoch = broker.epoch;
            self.messages.push(Message::Fetch { from: id, broker_epoch, following, end, last });
        }
    }
}
