//! Topics and their partitions.

use std::sync::Arc;

use imbl::OrdMap;
use wire::ids::{BrokerId, DirectoryId, LeaderEpoch, TopicId, TopicName};
use wire::records::metadata::{PartitionChangeRecord, PartitionRecord, TopicRecord};

/// A topic. It implements `Eq` so that `Arc` can compare unchanged topics by pointer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    /// The topic id.
    pub id: TopicId,
    /// Its name.
    pub name: TopicName,
    /// Its partitions by index.
    pub partitions: OrdMap<i32, Arc<PartitionImage>>,
}

/// The state of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionImage {
    /// The assigned replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica, in the order of `replicas`.
    pub directories: Vec<DirectoryId>,
    /// The replicas that have every acknowledged record.
    pub isr: Vec<BrokerId>,
    /// The ELR: replicas outside the ISR that have every record below the high watermark (KIP-966).
    pub eligible: Vec<BrokerId>,
    /// The last known ELR: former ELR members that may still have every committed record. In a leaderless partition,
    /// the last leader comes first.
    pub last_eligible: Vec<BrokerId>,
    /// Replicas that leave at the end of a reassignment.
    pub removing: Vec<BrokerId>,
    /// Replicas that a reassignment brings in.
    pub adding: Vec<BrokerId>,
    /// The leader, if one could be elected.
    pub leader: Option<BrokerId>,
    /// The leader epoch, which is bumped by each election.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch, which is bumped by each change to the partition.
    pub partition_epoch: i32,
    /// Whether the leader was elected uncleanly and has not finished recovery.
    pub recovering: bool,
}

impl TopicImage {
    pub(super) fn new(record: TopicRecord) -> Self {
        Self { id: record.topic_id, name: record.name, partitions: OrdMap::new() }
    }

    /// The indexes of the partitions that were added, changed or removed since `before`.
    pub fn changed_partitions<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = i32> {
        use imbl::ordmap::DiffItem;
        before.partitions.diff(&self.partitions).map(|change| match change {
            DiffItem::Add(index, _)
            | DiffItem::Remove(index, _)
            | DiffItem::Update { new: (index, _), .. } => *index,
        })
    }

    /// The indexes of the partitions whose ELR or last known ELR is not empty.
    pub(super) fn with_eligible(&self) -> Vec<i32> {
        self.partitions
            .iter()
            .filter(|(_, partition)| partition.has_eligible())
            .map(|(index, _)| *index)
            .collect()
    }
}

impl PartitionImage {
    /// The directory that a broker keeps its replica in, if it has one.
    #[must_use]
    pub fn directory_of(&self, broker: BrokerId) -> Option<DirectoryId> {
        let mut replicas = self.replicas.iter().zip(&self.directories);
        replicas.find(|(replica, _)| **replica == broker).map(|(_, directory)| *directory)
    }

    /// Changes the replicas; those that stay keep their directories.
    pub fn set_replicas(&mut self, replicas: Vec<BrokerId>) {
        let directory = |broker: &BrokerId| self.directory_of(*broker).unwrap_or(DirectoryId::UNASSIGNED);
        self.directories = replicas.iter().map(directory).collect();
        self.replicas = replicas;
    }

    /// Changes the directory of a broker's replica, if it has one.
    pub fn set_directory(&mut self, broker: BrokerId, directory: DirectoryId) {
        let mut replicas = self.replicas.iter().zip(&mut self.directories);
        if let Some((_, place)) = replicas.find(|(replica, _)| **replica == broker) {
            *place = directory;
        }
    }

    /// Whether replicas are being moved to other brokers.
    #[must_use]
    pub fn is_reassigning(&self) -> bool {
        !(self.adding.is_empty() && self.removing.is_empty())
    }

    fn has_eligible(&self) -> bool {
        !(self.eligible.is_empty() && self.last_eligible.is_empty())
    }

    /// Applies a change record. Absent fields keep their values. Setting the leader bumps the leader epoch,
    /// even if it is the same broker.
    pub fn apply(&mut self, change: PartitionChangeRecord) {
        if let Some(replicas) = change.replicas {
            self.set_replicas(replicas);
        }
        if let Some(directories) = change.directories.filter(|named| named.len() == self.replicas.len()) {
            self.directories = directories;
        }
        let set = |place: &mut Vec<BrokerId>, new: Option<Vec<BrokerId>>| {
            *place = new.unwrap_or(std::mem::take(place))
        };
        set(&mut self.isr, change.isr);
        set(&mut self.eligible, change.eligible_leader_replicas);
        set(&mut self.last_eligible, change.last_known_elr);
        set(&mut self.removing, change.removing_replicas);
        set(&mut self.adding, change.adding_replicas);
        if change.leader != PartitionChangeRecord::SAME_LEADER {
            self.leader = some_broker(change.leader);
            self.leader_epoch.0 += 1;
        }
        if change.leader_recovery_state >= 0 {
            self.recovering = change.leader_recovery_state > 0;
        }
        self.partition_epoch += 1;
    }

    /// The partition's full state as a record.
    #[must_use]
    pub fn to_record(&self, topic_id: TopicId, partition_id: i32) -> PartitionRecord {
        let some = |brokers: &Vec<BrokerId>| (!brokers.is_empty()).then(|| brokers.clone());
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: self.replicas.clone(),
            isr: self.isr.clone(),
            removing_replicas: self.removing.clone(),
            adding_replicas: self.adding.clone(),
            leader: self.leader.unwrap_or(BrokerId::NONE),
            leader_recovery_state: self.recovering.into(),
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: self.directories.clone(),
            eligible_leader_replicas: some(&self.eligible),
            last_known_elr: some(&self.last_eligible),
        }
    }
}

impl From<PartitionRecord> for PartitionImage {
    fn from(record: PartitionRecord) -> Self {
        let mut directories = record.directories;
        directories.resize(record.replicas.len(), DirectoryId::UNASSIGNED);
        Self {
            replicas: record.replicas,
            directories,
            isr: record.isr,
            eligible: record.eligible_leader_replicas.unwrap_or_default(),
            last_eligible: record.last_known_elr.unwrap_or_default(),
            removing: record.removing_replicas,
            adding: record.adding_replicas,
            leader: some_broker(record.leader),
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            recovering: record.leader_recovery_state > 0,
        }
    }
}

fn some_broker(id: BrokerId) -> Option<BrokerId> {
    (id != BrokerId::NONE).then_some(id)
}
