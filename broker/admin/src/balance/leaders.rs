//! Runs preferred leader elections.

use kafka_protocol::ResponseError;
use wire::ids::TopicPartition;

use super::layout::Layout;
use super::run::Session;
use super::throttle::without_deleted;
use crate::client::{Election, Error};
use crate::terminal::{Failures, count};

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
        let mut results = without_deleted(self.admin.elect_leaders(Election::Preferred, partitions).await);
        // A replica that is in sync but saturated is not elected. The controller elects it once it has space.
        let is_unavailable = |error: &Error| error.code() == Some(ResponseError::PreferredLeaderNotAvailable);
        let unavailable =
            results.extract_if(.., |_, result| result.as_ref().is_err_and(is_unavailable)).count();
        if unavailable > 0 {
            self.output.text(format_args!(
                "The preferred leader of {} cannot lead yet.",
                count(unavailable, "partition")
            ));
        }
        let mut failures = Failures::default();
        failures.keep("electing the leader of", results);
        failures.finish()
    }
}
