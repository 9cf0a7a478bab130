//! Runs preferred leader elections.

use wire::ids::TopicPartition;

use super::layout::Layout;
use super::run::Session;
use super::throttle::without_deleted;
use crate::client::Election;
use crate::terminal::Failures;

/// Returns the partitions whose preferred leader is eligible for election but is not the current leader.
pub(super) fn misplaced(layout: &Layout) -> Vec<TopicPartition> {
    let misplaced = layout.partitions.iter().filter(|partition| {
        let preferred = partition.replicas.first().map(|replica| replica.broker);
        !layout.are_leaders_held
            && partition.is_in_sync
            && !partition.is_moving
            && partition.leader != preferred
    });
    misplaced.map(|partition| partition.name.clone()).collect()
}

impl Session<'_> {
    pub(super) async fn elect(&self, partitions: Vec<TopicPartition>) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        failures.keep(
            "electing the leader of",
            without_deleted(self.admin.elect_leaders(Election::Preferred, partitions).await),
        );
        failures.finish()
    }
}
