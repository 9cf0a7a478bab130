//! Replica placement for new partitions.

use std::collections::{BTreeMap, HashSet};

use kafka_protocol::ResponseError;
use wire::ids::{BrokerId, DirectoryId, TopicId};
use wire::records::metadata::PartitionRecord;

use super::draft::{ApiError, Draft};
use crate::hold::{Holds, Movement};
use crate::image::BrokerImage;
use crate::pressure::{DirectoryLevels, Level};

/// Whether any of the broker's directories is neither saturated nor cordoned.
fn has_open_directory(broker: &BrokerImage) -> bool {
    let cordoned = broker.cordoned.as_deref().unwrap_or_default();
    broker.directories.is_empty()
        || broker.directories.iter().any(|directory| !directory.is_reserve() && !cordoned.contains(directory))
}

impl Draft<'_> {
    /// Chooses the replicas of `count` new partitions, across racks where possible, and spreads leaders and
    /// followers evenly. Brokers whose directories are all full or cordoned (KIP-1066) are excluded.
    ///
    /// Brokers whose disk usage is above a watermark are used only if there are too few other brokers. Inactive
    /// brokers (during a rolling restart, for example) are also a last resort, and are never chosen as leaders.
    pub(super) fn place(&self, count: i32, replicas: usize) -> Result<Vec<Vec<BrokerId>>, ApiError> {
        if self.is_held(Movement::Placement) {
            let message = format!("replica placement is paused by {}", Holds::KEY);
            return Err(ApiError::new(ResponseError::PolicyViolation, message));
        }

        let up = self.stripe(BrokerImage::is_active);
        let down = self.stripe(|broker| !broker.is_active());
        let available = if up.is_empty() { 0 } else { up.len() + down.len() };
        if replicas == 0 || available < replicas {
            let excluded = self.excluded_brokers();
            let message =
                format!("replication factor {replicas} exceeds the {available} available brokers{excluded}");
            return Err(ApiError::new(ResponseError::InvalidReplicationFactor, message));
        }

        let count = usize::try_from(count).unwrap_or_default();
        let up = self.least_pressured(self.with_memory(up, count, replicas), replicas);
        // Vary the first broker from topic to topic, so that leaders spread evenly. The metadata log offset stands in
        // for a random number, which keeps the controller deterministic.
        let start = usize::try_from(self.next_offset().0).unwrap_or_default();
        let partitions = 0..count;
        let choose = |turn: usize| {
            let rest = down.iter().copied().cycle().skip(turn % down.len().max(1));
            self.replicas(&up, turn, replicas).into_iter().chain(rest).take(replicas).collect()
        };
        let placed: Vec<Vec<BrokerId>> = partitions.map(|index| choose(start + index)).collect();

        debug_assert!(
            placed.iter().all(|brokers| brokers.iter().collect::<HashSet<_>>().len() == replicas),
            "each partition has {replicas} different brokers"
        );
        Ok(placed)
    }

    /// Names the brokers that take no new replicas because of their disks, as the end of a sentence.
    fn excluded_brokers(&self) -> String {
        let mut by_cause: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for broker in self.image().brokers().filter(|broker| !broker.directories.is_empty()) {
            let cause = if broker.is_full() {
                "have failed"
            } else if broker.directories.iter().all(|directory| directory.is_reserve()) {
                "are full (saturated); `plimsoll free` lists ways to free space"
            } else if !has_open_directory(broker) {
                "are cordoned or full"
            } else {
                continue;
            };
            by_cause.entry(cause).or_default().push(broker.id.to_string());
        }
        let sentence = |(cause, ids): (&str, Vec<String>)| {
            let noun = if ids.len() == 1 { "broker" } else { "brokers" };
            format!(". The log directories of {noun} {} {cause}", ids.join(", "))
        };
        by_cause.into_iter().map(sentence).collect()
    }

    /// Leaves out the brokers that have no memory for their part of `count` new partitions, as long as enough brokers
    /// and racks remain.
    fn with_memory(&self, mut brokers: Vec<BrokerId>, count: usize, replicas: usize) -> Vec<BrokerId> {
        loop {
            let part = (count * replicas).div_ceil(brokers.len());
            let rest =
                Vec::from_iter(brokers.iter().copied().filter(|broker| self.has_memory_for(*broker, part)));
            if rest.len() == brokers.len() || !self.can_stand_for(&rest, &brokers, replicas) {
                return brokers;
            }
            brokers = rest;
        }
    }

    /// Whether `subset` has enough brokers for a partition, on as many racks as it could use of `brokers`.
    fn can_stand_for(&self, subset: &[BrokerId], brokers: &[BrokerId], replicas: usize) -> bool {
        let racks = |brokers: &[BrokerId]| {
            let racks = brokers.iter().filter_map(|broker| self.image().broker(*broker)?.rack.as_deref());
            racks.collect::<HashSet<_>>().len().min(replicas)
        };
        subset.len() >= replicas && racks(subset) == racks(brokers)
    }

    /// Leaves out the brokers at the worst levels of disk pressure, as long as enough brokers and racks
    /// remain.
    fn least_pressured(&self, brokers: Vec<BrokerId>, replicas: usize) -> Vec<BrokerId> {
        let image = self.image();
        let up_to = |level: Level| {
            let is_within = |broker: &BrokerId| {
                image.broker(*broker).is_some_and(|broker| DirectoryLevels::best_of(image, broker) <= level)
            };
            brokers.iter().copied().filter(is_within).collect::<Vec<_>>()
        };
        let mut subsets = Level::ALL.into_iter().map(up_to);
        subsets.find(|subset| self.can_stand_for(subset, &brokers, replicas)).unwrap_or(brokers)
    }

    /// Chooses `count` replicas for one partition. The leader is picked round-robin from `brokers` by `turn`, and
    /// followers come from unused racks first. Each time the round-robin wraps around, the followers shift by one, so
    /// that a broker's partitions do not all have the same followers.
    fn replicas(&self, brokers: &[BrokerId], turn: usize, count: usize) -> Vec<BrokerId> {
        let first = turn % brokers.len();
        let shift = turn / brokers.len() % brokers.len().max(2).saturating_sub(1);
        let rack = |broker: BrokerId| self.image().broker(broker).and_then(|broker| broker.rack.clone());
        let mut chosen: Vec<BrokerId> = brokers.get(first).copied().into_iter().collect();
        let mut others: Vec<BrokerId> =
            brokers.iter().copied().cycle().skip(first + 1).take(brokers.len() - 1).collect();
        let shift = shift.min(others.len());
        others.rotate_left(shift);
        while chosen.len() < count && !others.is_empty() {
            let is_new = |broker: &BrokerId| chosen.iter().all(|other| rack(*other) != rack(*broker));
            let next = others.iter().position(is_new).unwrap_or_default();
            chosen.push(others.remove(next));
        }
        chosen
    }

    /// The brokers that pass the filter and accept new replicas, interleaved by rack.
    fn stripe(&self, is_included: fn(&BrokerImage) -> bool) -> Vec<BrokerId> {
        let holds = Holds::of(self.image());
        let now = self.rules.time();
        let takes = |broker: &&BrokerImage| {
            is_included(broker)
                && !broker.is_full()
                && has_open_directory(broker)
                && !holds.keeps_from(broker.id, now)
        };
        let mut racks: BTreeMap<Option<&str>, Vec<BrokerId>> = BTreeMap::new();
        for broker in self.image().brokers().filter(takes) {
            racks.entry(broker.rack.as_deref()).or_default().push(broker.id);
        }
        let longest = racks.values().map(Vec::len).max().unwrap_or_default();
        let turns =
            (0..longest).flat_map(|turn| racks.values().filter_map(move |rack| rack.get(turn).copied()));
        turns.collect()
    }

    /// Validates a manual replica assignment.
    pub(super) fn check_assignment(&self, replicas: &[BrokerId]) -> Result<(), ApiError> {
        let refused = |message: String| Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message));
        if replicas.is_empty() {
            return refused("a partition needs a replica".to_owned());
        }
        for (position, broker) in replicas.iter().enumerate() {
            if replicas.iter().take(position).any(|earlier| earlier == broker) {
                return refused(format!("broker {broker} is named twice for one partition"));
            }
            if self.image().broker(*broker).is_none() {
                return refused(format!("broker {broker} is not registered"));
            }
        }
        Ok(())
    }

    /// Refuses an assignment with a broker whose directories an operator has all cordoned (KIP-1066). As in Kafka,
    /// that includes a broker that has the replica already.
    pub(super) fn check_cordons(&self, replicas: &[BrokerId]) -> Result<(), ApiError> {
        for broker in replicas.iter().filter_map(|id| self.image().broker(*id)) {
            // A broker also lists the reserve id of each saturated directory, which no operator has cordoned.
            let cordoned = || broker.cordoned.iter().flatten().filter(|id| !id.is_reserve());
            let is_cordoned = |directory: &DirectoryId| cordoned().any(|id| id.is_named_by(*directory));
            if !broker.directories.is_empty() && broker.directories.iter().all(is_cordoned) {
                let message = format!("all log directories of broker {} are cordoned", broker.id);
                return Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message));
            }
        }
        Ok(())
    }

    /// Adds a partition, led by the first of its replicas that is alive.
    pub(super) fn add_partition(
        &mut self,
        topic_id: TopicId,
        index: i32,
        replicas: Vec<BrokerId>,
    ) -> Result<(), ApiError> {
        let is_alive = |broker: &BrokerId| self.image().broker(*broker).is_some_and(BrokerImage::is_active);
        let isr: Vec<BrokerId> = replicas.iter().copied().filter(is_alive).collect();
        let Some(leader) = isr.first().copied() else {
            let message = format!("none of the brokers chosen for partition {index} is alive");
            return Err(ApiError::new(ResponseError::InvalidReplicaAssignment, message));
        };
        // Groups and transactions must work in a cluster that is at its limit.
        if self.image().topic_by_id(topic_id).is_some_and(|topic| !topic.name.is_internal()) {
            self.check_replica_limits(&replicas)?;
        }
        self.push(PartitionRecord {
            partition_id: index,
            topic_id,
            directories: replicas.iter().map(|broker| self.only_directory(*broker)).collect(),
            replicas,
            isr,
            leader,
            leader_epoch: self.sessions.epoch_floors.of_added(topic_id, self.image()),
            partition_epoch: 0,
            ..PartitionRecord::default()
        });
        Ok(())
    }
}
