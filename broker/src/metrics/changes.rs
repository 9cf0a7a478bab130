//! Detects ISR changes and unclean elections by comparing successive metadata images. This catches ISR changes made
//! by the controller as well as those requested by the partition leader.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use metadata::{MetadataImage, PartitionImage};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::sync::watch;
use wire::ids::BrokerId;

use super::exposition::Exposition as _;
use crate::lifecycle::Metadata;

/// The changes of the ISRs of the partitions that a broker leads.
#[derive(Debug, Default)]
pub(crate) struct IsrChanges {
    shrinks: AtomicU64,
    expands: AtomicU64,
}

impl IsrChanges {
    pub(crate) async fn count(self: Arc<Self>, me: BrokerId, mut metadata: watch::Receiver<Metadata>) {
        let mut previous = Arc::clone(&metadata.borrow_and_update().image);
        while metadata.changed().await.is_ok() {
            let image = Arc::clone(&metadata.borrow_and_update().image);
            for (old, new) in changed_partitions(&previous, &image).filter(|(_, new)| new.leader == Some(me))
            {
                let has_more =
                    |isr: &[BrokerId], other: &[BrokerId]| isr.iter().any(|id| !other.contains(id));
                self.shrinks.fetch_add(has_more(&old.isr, &new.isr).into(), Ordering::Relaxed);
                self.expands.fetch_add(has_more(&new.isr, &old.isr).into(), Ordering::Relaxed);
            }
            previous = image;
        }
    }
}

impl Collector for IsrChanges {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let help = "Times that replicas left the ISR of a partition that this broker leads";
        encoder.counter("isr_shrinks", help, self.shrinks.load(Ordering::Relaxed))?;
        let help = "Times that replicas joined the ISR of a partition that this broker leads";
        encoder.counter("isr_expands", help, self.expands.load(Ordering::Relaxed))
    }
}

/// The old and the new state of each partition that is in both images and differs.
pub(super) fn changed_partitions<'a>(
    old: &'a MetadataImage,
    new: &'a MetadataImage,
) -> impl Iterator<Item = (&'a PartitionImage, &'a PartitionImage)> {
    let topics =
        new.changed_topics(old).filter_map(|name| old.topic(name.as_str()).zip(new.topic(name.as_str())));
    topics.filter(|(old, new)| old.id == new.id).flat_map(|(old, new)| {
        let pair = |index| Some((old.partitions.get(&index)?.as_ref(), new.partitions.get(&index)?.as_ref()));
        new.changed_partitions(old).filter_map(pair)
    })
}

/// Whether a partition's new leader was elected uncleanly, and so may lack committed records. The restart of a
/// partition's only replica does not count, because no other replica could have been elected.
pub(super) fn is_unclean_election(old: &PartitionImage, new: &PartitionImage) -> bool {
    let is_outsider = |leader| !old.isr.contains(&leader) && !old.eligible.contains(&leader);
    // A leader from outside the old ISR does not prove an unclean election, because it may have joined the ISR
    // between the two images. Count the election only if the leader is also marked as recovering, or the partition
    // had no leader and so its ISR could not grow.
    let is_forced = new.recovering || old.leader.is_none();
    new.replicas.len() > 1 && is_forced && new.leader.is_some_and(is_outsider)
}
