//! The ISRs whose sessions have all expired at once, as after a power loss or a restore of the whole cluster.
//!
//! Their brokers are fenced one after another, so with `min.insync.replicas=1` only the last stays eligible. But that
//! happens in one batch, and no leader commits a record in between. So every member last had all committed records, and
//! unclean recovery takes its log into account. That matters after a restore, when the eligible replica's snapshot can
//! precede its return to the ISR.
//!
//! Partitions with several eligible replicas are left out. Those make up for one another's stale snapshots, and should
//! not be overruled by a further replica, whose own may be stale.
//!
//! They exist only in the active controller's memory. A new one relies on the ELR and the last known ELR alone.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::ids::{BrokerId, TopicId};

use crate::image::MetadataImage;

/// How long unclean recovery waits for the members that are no longer eligible.
pub(super) const WAIT: Duration = Duration::from_secs(25);

#[derive(Clone, Debug)]
struct ExpiredIsr {
    members: Vec<BrokerId>,
    fenced_at: Duration,
}

/// The expired ISR of each partition that has had no leader since.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpiredIsrs(BTreeMap<(TopicId, i32), ExpiredIsr>);

impl ExpiredIsrs {
    /// Notes the partitions that have lost their leader between two images, in which the `expired` brokers were fenced.
    pub(super) fn note(
        &mut self,
        before: &MetadataImage,
        after: &MetadataImage,
        expired: &[BrokerId],
        now: Duration,
    ) {
        self.0.retain(|(topic, index), _| after.partition(*topic, *index).is_some());
        for &broker in expired {
            for (topic, index, partition) in after.leaderless_partitions_of(broker) {
                if let Some(earlier) = before.partition(topic.id, index)
                    && earlier.leader == Some(broker)
                    && partition.isr.len() + partition.eligible.len() == 1
                {
                    self.0.insert(
                        (topic.id, index),
                        ExpiredIsr { members: earlier.isr.clone(), fenced_at: now },
                    );
                }
            }
        }
    }

    /// Forgets a partition that has a leader again.
    pub(super) fn forget(&mut self, partition: (TopicId, i32)) {
        self.0.remove(&partition);
    }

    /// Forgets a member that has lost its log.
    pub(super) fn remove_member(&mut self, partition: (TopicId, i32), broker: BrokerId) {
        if let Some(isr) = self.0.get_mut(&partition) {
            isr.members.retain(|member| *member != broker);
        }
    }

    pub(super) fn members(&self, partition: (TopicId, i32)) -> &[BrokerId] {
        self.0.get(&partition).map_or(&[], |isr| &isr.members)
    }

    /// Whether unclean recovery still waits for the members.
    pub(super) fn is_awaited(&self, partition: (TopicId, i32), now: Duration) -> bool {
        self.0.get(&partition).is_some_and(|isr| now < isr.fenced_at + WAIT)
    }
}
