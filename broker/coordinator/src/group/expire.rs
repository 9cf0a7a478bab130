//! Offset expiration after `offsets.retention.minutes` (KIP-211).

use wire::ids::TopicPartition;

use crate::journal::Millis;

use super::classic::State;
use super::driver::Group;
use super::kind::Kind;
use super::{CommittedOffset, GroupConfig, Groups};

impl Groups {
    /// Deletes expired offsets, and empty groups that have no offsets left.
    pub(super) fn expire_offsets(&mut self, now: Millis) {
        let mut due = Vec::new();
        // Skip groups with a write in flight until the next check. A tombstone appended after a pending commit
        // would delete the new offset, and a pending member removal may still be rolled back.
        for (group_id, group) in self.groups.iter().filter(|(_, group)| !group.is_writing()) {
            let expired = group.expired(&self.config, now + self.wall_offset_ms);
            let keeps_offsets = group.offsets.iter().count() > expired.len() || group.offsets.has_open();
            // Never delete an empty share group here, because a share group's offsets do not expire.
            let is_share = matches!(group.kind, Kind::Share(_));
            let is_dead = group.kind.has_no_members() && !keeps_offsets && !is_share;
            if is_dead || !expired.is_empty() {
                due.push((group_id.clone(), expired, is_dead));
            }
        }

        for (group_id, expired, is_dead) in due {
            tracing::info!(group = %group_id, offsets = expired.len(), "offsets have expired");
            if is_dead {
                self.write_deletion(&group_id, None, now);
            } else {
                self.write_tombstones(&group_id, expired, None);
            }
        }
    }
}

impl Group {
    fn expired(&self, config: &GroupConfig, now: Millis) -> Vec<TopicPartition> {
        // During a rebalance, the reader of a topic may be absent only because it restarts.
        if let Kind::Classic(group) = &self.kind
            && matches!(group.state, State::PreparingRebalance { .. } | State::CompletingRebalance)
        {
            return Vec::new();
        }
        let Some(in_use) = self.kind.subscribed_topics() else { return Vec::new() };
        // Retention counts from when the group became empty, or from the commit if that is later.
        let empty_since = self.empty_since().unwrap_or(Millis::MIN);
        let is_expired = |(partition, offset): &(&TopicPartition, &CommittedOffset)| {
            let unused_since = offset.committed_at.max(empty_since);
            let expires_at = offset.expires_at.unwrap_or(unused_since + config.offsets_retention_ms);
            expires_at <= now
                && !in_use.contains(partition.topic.as_str())
                && !self.offsets.is_open(partition)
        };
        self.offsets.iter().filter(is_expired).map(|(partition, _)| partition.clone()).collect()
    }

    fn empty_since(&self) -> Option<Millis> {
        match &self.kind {
            // A group without a protocol type never had members, so its offsets expire by commit time alone.
            Kind::Classic(group) => {
                (group.state == State::Empty && group.protocol_type.is_some()).then_some(group.state_since)
            }
            Kind::Consumer(_) | Kind::Share(_) | Kind::Streams(_) => None,
        }
    }
}
