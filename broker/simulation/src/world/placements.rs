//! Which brokers have had each partition's replicas, and when.

use super::view::View;
use crate::plan::NodeId;

/// The metadata of a run, each with the time at which it was seen.
#[derive(Default)]
pub(super) struct Placements(Vec<(u64, View)>);

impl Placements {
    pub(super) fn note(&mut self, time_ms: u64, view: View) {
        self.0.push((time_ms, view));
    }

    /// The topic of each partition that had left all of its in-sync replicas of `first_ms` by `last_ms`.
    pub(super) fn moved_topics(&self, first_ms: u64, last_ms: u64) -> Vec<&str> {
        // The metadata is polled, so the range includes the nearest view on each side.
        let start = self.0.partition_point(|(time_ms, _)| *time_ms <= first_ms).saturating_sub(1);
        let end = self.0.partition_point(|(time_ms, _)| *time_ms <= last_ms) + 1;
        let views = &self.0[start..end.min(self.0.len())];
        let Some((_, first)) = views.first() else { return Vec::new() };

        let mut moved = Vec::new();
        for (topic, partition, assignment) in first.partitions() {
            let has_left = |node: &NodeId| {
                let mut assignments = views.iter().filter_map(|(_, view)| view.partition(topic, partition));
                assignments.any(|later| !later.replicas.contains(node))
            };
            let sources =
                if assignment.in_sync.is_empty() { &assignment.replicas } else { &assignment.in_sync };
            if sources.iter().all(has_left) {
                moved.push(topic);
            }
        }
        moved
    }
}
