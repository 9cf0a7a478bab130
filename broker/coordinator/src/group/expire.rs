//! When offsets are forgotten: nobody has used them for `offsets.retention.minutes` (KIP-211).

use std::collections::BTreeSet;

use wire::ids::TopicPartition;

use crate::journal::Millis;

use super::classic::State;
use super::kind::{Group, Kind};
use super::{CommittedOffset, GroupConfig, Groups};

impl Groups {
    /// Forgets what has expired, and the groups that have nothing left.
    pub(super) fn expire_offsets(&mut self, now: Millis) {
        let due = |(group_id, group): (&_, &Group)| {
            let expired = group.expired(&self.config, now);
            let kept = group.offsets.iter().count() > expired.len() || group.offsets.has_open();
            // A share group's offsets do not expire.
            let is_share = matches!(group.kind, Kind::Share(_));
            let is_over = group.has_no_members() && !kept && !is_share;
            let tombstones = if is_over { group.tombstones() } else { Vec::new() };
            (is_over || !expired.is_empty()).then(|| (Clone::clone(group_id), expired, tombstones))
        };
        // A tombstone behind a pending commit would delete the new offset.
        let committing: BTreeSet<_> = self.pending_commits.iter().map(|pending| &pending.group_id).collect();
        let quiet = self.groups.iter().filter(|(group_id, _)| !committing.contains(group_id));
        for (group_id, expired, tombstones) in quiet.filter_map(due).collect::<Vec<_>>() {
            tracing::info!(group = %group_id, offsets = expired.len(), "offsets have expired");
            self.forget(&group_id, expired, tombstones, None);
        }
    }
}

impl Group {
    fn expired(&self, config: &GroupConfig, now: Millis) -> Vec<TopicPartition> {
        let Some(in_use) = self.subscribed_topics() else { return Vec::new() };
        // Offsets are kept for as long as there are members, and then for the time of retention.
        let left_at = self.left_at().unwrap_or(Millis::MIN);
        let is_expired = |(partition, offset): &(&TopicPartition, &CommittedOffset)| {
            let unused_since = offset.committed_at.max(left_at);
            let expires_at = offset.expires_at.unwrap_or(unused_since + config.offsets_retention_ms);
            expires_at <= now
                && !in_use.contains(partition.topic.as_str())
                && !self.offsets.is_open(partition)
        };
        self.offsets.iter().filter(is_expired).map(|(partition, _)| partition.clone()).collect()
    }

    fn left_at(&self) -> Option<Millis> {
        match &self.kind {
            Kind::Classic(group) => (group.state == State::Empty).then_some(group.state_since),
            Kind::Consumer(_) | Kind::Share(_) | Kind::Streams(_) => None,
        }
    }

    /// The topics that members read, or `None` where their subscriptions cannot be read.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        match &self.kind {
            Kind::Classic(group) => group.subscribed_topics(),
            Kind::Consumer(group) => Some(group.subscribed_topics()),
            Kind::Share(group) => Some(group.subscribed_topics()),
            Kind::Streams(group) => Some(group.subscribed_topics()),
        }
    }
}
