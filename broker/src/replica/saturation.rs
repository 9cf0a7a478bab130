//! Decides which replicas in a saturated (full) log directory stay online. This module does no I/O.
//!
//! A replica in a saturated directory is either *serving* or *withdrawn*. A serving replica is assigned to the
//! directory's reserve id, a second id that the controller sees as online, and leads or follows under the usual ISR
//! rules. A withdrawn replica is assigned to the directory's regular id, which the controller sees as offline, and
//! neither leads nor follows. Both are ordinary KIP-858 directory assignments, so the controller's usual election
//! rules still apply. Even if this module decides on stale metadata, it cannot cause the election of a replica that
//! lacks committed records.

use metadata::{BrokerImage, MetadataImage, PartitionImage};
use wire::ids::{BrokerId, DirectoryId};

use crate::lifecycle::placed::{healthy_in_sync, is_healthy};

/// The metadata that decides whether one replica stays online when its directory is full.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplicaView<'a> {
    pub(super) image: &'a MetadataImage,
    pub(super) partition: &'a PartitionImage,
    pub(super) me: BrokerId,
    /// `min.insync.replicas`.
    pub(super) min_isr: usize,
    /// Whether the topic is an internal one, such as `__consumer_offsets`.
    pub(super) is_internal: bool,
}

impl ReplicaView<'_> {
    /// Returns the directory id to report to the controller for a replica whose log is in the directory `own`. This
    /// is either `own` or its reserve id, a second id under which a replica stays online while the directory is full.
    pub(super) fn directory(&self, own: DirectoryId, is_saturated: bool) -> DirectoryId {
        let is_registered = |id| self.image.broker(self.me).is_some_and(|it| it.directories.contains(&id));
        // While the directory is full, a replica that its partition needs uses the reserve id, a second directory id
        // that the controller sees as online. Once there is space again, the replica keeps that id until the broker
        // has registered the regular one, because a replica assigned to an unregistered id drops out of the ISR.
        let wants_reserve = if is_saturated {
            self.is_needed()
        } else {
            self.partition.directory_of(self.me) == Some(own.reserve()) && !is_registered(own)
        };
        if wants_reserve && is_registered(own.reserve()) { own.reserve() } else { own }
    }

    /// Whether a replica on a full disk may lead or follow. It may if `directory`, the id chosen for it, is a reserve
    /// id, which the controller sees as online. A leader also keeps leading until its successor is elected, so that
    /// reads continue.
    pub(super) fn has_role(&self, directory: DirectoryId) -> bool {
        directory.is_reserve() || self.partition.leader == Some(self.me)
    }

    /// Whether this replica must stay online on its full disk, for the partition to have a leader or commit
    /// records.
    fn is_needed(&self) -> bool {
        let Self { image, partition, me, .. } = *self;
        let healthy = healthy_in_sync(image, partition, me);
        let min_isr = self.min_isr();
        if healthy >= min_isr {
            return false;
        }
        // If the leader's disk is full and a healthy in-sync replica exists, that replica should take over. So if
        // this replica is the leader, it goes offline to force an election. If it is outside the ISR, it stays
        // offline until the election is over, because it could otherwise join the ISR and be elected instead of the
        // healthy replica.
        let is_handing_over = healthy > 0
            && partition.leader.is_some_and(|leader| {
                leader == me || !is_healthy(image, partition, leader) && !partition.isr.contains(&me)
            });
        !is_handing_over && (self.is_internal || self.is_first_choice())
    }

    /// Whether this saturated replica is a preferred one to keep online. Replicas that were recently in sync are
    /// preferred, because they lack only uncommitted records. Others may lack the space to catch up, so they are
    /// used only when there are too few preferred replicas.
    fn is_first_choice(&self) -> bool {
        let PartitionImage { replicas, isr, eligible, last_eligible, leader, .. } = self.partition;
        let is_complete = |replica: &BrokerId| isr.contains(replica) || eligible.contains(replica);
        let is_recent = |replica: &BrokerId| is_complete(replica) || last_eligible.contains(replica);
        let running = || replicas.iter().filter(|replica| self.is_running(**replica));
        // Keep every replica online during unclean recovery, because any of them may have the longest log.
        let is_recovering = leader.is_none() && !running().any(is_complete);
        is_recent(&self.me) || is_recovering || running().filter(|it| is_recent(it)).count() < self.min_isr()
    }

    fn is_running(&self, replica: BrokerId) -> bool {
        self.image.broker(replica).is_some_and(BrokerImage::is_active)
            && self.partition.directory_of(replica) != Some(DirectoryId::LOST)
    }

    pub(super) fn min_isr(&self) -> usize {
        self.min_isr.min(self.partition.replicas.len())
    }

    /// The partition's other replicas that stay online although their log directory is saturated (full).
    pub(super) fn saturated_peers(&self) -> Vec<BrokerId> {
        let is_serving = |replica: &BrokerId| {
            *replica != self.me
                && self.partition.directory_of(*replica).is_some_and(DirectoryId::is_reserve)
                && self.is_running(*replica)
        };
        self.partition.replicas.iter().copied().filter(is_serving).collect()
    }
}

/// Whether a replica has been taken offline because its log directory is saturated (full).
pub(super) fn is_withdrawn(image: &MetadataImage, partition: &PartitionImage, replica: BrokerId) -> bool {
    image.broker(replica).zip(partition.directory_of(replica)).is_some_and(|(broker, directory)| {
        broker.is_active() && !broker.has_directory(directory) && broker.has_directory(directory.reserve())
    })
}

/// Whether a broker has a saturated directory, or one that is coming back online.
pub(crate) fn has_reserve(broker: &BrokerImage) -> bool {
    broker.directories.iter().any(|directory| directory.is_reserve())
}

/// Returns an explicit replica assignment for a new internal topic if too few brokers have disk space for the
/// controller to place it. This lets the topic be created on full disks, so that consumer groups keep working.
pub(crate) fn assign_internal(
    image: &MetadataImage,
    partitions: usize,
    replication_factor: usize,
) -> Option<Vec<Vec<BrokerId>>> {
    let (saturated, healthy): (Vec<_>, Vec<_>) = image
        .brokers()
        .filter(|broker| broker.is_active())
        .partition(|broker| has_reserve(broker) && broker.directories.iter().all(|it| it.is_reserve()));
    if healthy.len() >= replication_factor || healthy.len() + saturated.len() < replication_factor {
        return None;
    }
    let rotated = |brokers: &[&BrokerImage], turn: usize| -> Vec<BrokerId> {
        brokers.iter().map(|broker| broker.id).cycle().skip(turn).take(brokers.len()).collect()
    };
    let replicas = |turn: usize| {
        let mut replicas = [rotated(&healthy, turn), rotated(&saturated, turn)].concat();
        replicas.truncate(replication_factor);
        // Rotate the replicas so that preferred leaders are balanced once all brokers have space again.
        replicas.rotate_left(turn % replication_factor);
        replicas
    };
    let all_saturated =
        |turn: usize| rotated(&saturated, turn).into_iter().take(replication_factor).collect();
    Some(
        (0..partitions)
            .map(|turn| if healthy.is_empty() { all_saturated(turn) } else { replicas(turn) })
            .collect(),
    )
}
