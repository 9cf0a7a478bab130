//! Rebuilds the groups from the log.

use wire::ids::{Offset, ProducerId, TopicPartition};
use wire::records::group::GroupRecord;

use crate::journal::Millis;

use super::Groups;
use super::classic::ClassicGroup;
use super::consumer::{ConsumerGroup, GroupState};
use super::kind::Kind;
use super::share::{ShareGroup, ShareGroupState};

impl Groups {
    /// Applies a record that is in the log at `at`, written by `producer` where it is part of a transaction.
    pub(super) fn replay_record(
        &mut self,
        record: GroupRecord,
        at: Offset,
        producer: Option<ProducerId>,
        now: Millis,
    ) {
        match record {
            GroupRecord::OffsetCommit(key, value) => {
                let partition = TopicPartition::new(key.topic.as_str(), key.partition);
                match value {
                    Some(value) => {
                        self.group(&key.group, now).offsets.record(partition, value.into(), at, producer);
                    }
                    None => self.group(&key.group, now).offsets.forget(&partition),
                }
            }
            GroupRecord::GroupMetadata(key, value) => {
                let group = self.group(&key.group, now);
                match value {
                    Some(value) => {
                        group.kind = Kind::Classic(ClassicGroup::from_record(key.group, value, now))
                    }
                    None if !matches!(group.kind, Kind::Classic(_)) => {}
                    None => group.kind = Kind::Classic(ClassicGroup::new(key.group, now)),
                }
            }
            _ if record.is_of_share_group() => self.replay_share_group(record, now),
            _ => self.replay_consumer_group(record, now),
        }
    }

    fn replay_share_group(&mut self, record: GroupRecord, now: Millis) {
        let group = self.group(record.group_id(), now);
        let is_tombstone = record.is_tombstone();
        match &mut group.kind {
            Kind::Share(_) if is_tombstone && matches!(record, GroupRecord::ShareGroupMetadata(..)) => {
                group.kind = Kind::Classic(ClassicGroup::new(group.id.clone(), now));
            }
            Kind::Share(group) => group.replay(record),
            _ if is_tombstone => {}
            _ => {
                let mut state = ShareGroupState::default();
                state.replay(record);
                group.kind = Kind::Share(ShareGroup::new(group.id.clone(), state));
            }
        }
    }

    fn replay_consumer_group(&mut self, record: GroupRecord, now: Millis) {
        let group = self.group(record.group_id(), now);
        let is_tombstone = record.is_tombstone();
        match &mut group.kind {
            Kind::Consumer(_) if is_tombstone && matches!(record, GroupRecord::ConsumerGroupMetadata(..)) => {
                group.kind = Kind::Classic(ClassicGroup::new(group.id.clone(), now));
            }
            Kind::Consumer(group) => group.state.replay(record),
            // An empty consumer group's tombstones precede the records of the classic group that replaces it.
            Kind::Classic(_) | Kind::Share(_) if is_tombstone => {}
            Kind::Classic(_) | Kind::Share(_) => {
                let mut state = GroupState::default();
                state.replay(record);
                group.kind = Kind::Consumer(ConsumerGroup::new(group.id.clone(), state));
            }
        }
    }

    /// The whole log has been replayed: sessions begin to count.
    pub(super) fn begin(&mut self, now: Millis) {
        // Tombstones leave groups behind of which nothing is known.
        self.groups.retain(|_, group| !group.is_unheard_of());
        for group_id in self.groups.keys().cloned().collect::<Vec<_>>() {
            self.step(&group_id, now, |group, context| match &mut group.kind {
                Kind::Classic(_) => {}
                Kind::Consumer(group) => group.begin_sessions(context),
                Kind::Share(group) => group.begin_sessions(context),
            });
        }
        if !self.groups.is_empty() {
            tracing::info!(groups = self.groups.len(), "groups loaded");
        }
    }
}
