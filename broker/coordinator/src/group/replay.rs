//! Rebuilds the groups from the log.

use wire::ids::{Offset, ProducerId, TopicPartition};
use wire::records::group::{ConsumerGroupMetadataKey, GroupRecord, ObsoleteGroupRecord};
use wire::records::schema::SchemaError;
use wire::records::streams_group::StreamsGroupRecord;

use crate::journal::{Millis, Record};

use super::classic::ClassicGroup;
use super::consumer::{ConsumerGroup, GroupState};
use super::kind::Kind;
use super::offsets::TopicOffset;
use super::share::{ShareGroup, ShareGroupState};
use super::streams::StreamsGroup;
use super::{Groups, Step, entry};

impl Groups {
    /// Applies a record that is in the log at `at`, written by `producer` where it is part of a transaction.
    pub(super) fn replay_bytes(
        &mut self,
        record: &Record,
        at: Offset,
        producer: Option<ProducerId>,
        now: Millis,
    ) -> Result<(), SchemaError> {
        let (key, value) = (&record.key, record.value.as_deref());
        if let Some(record) = GroupRecord::decode(key, value)? {
            self.replay_record(record, at, producer, now);
        } else if let Some(record) = StreamsGroupRecord::decode(key, value)? {
            self.replay_streams_group(record, now);
        } else if let Some(record) = ObsoleteGroupRecord::decode(key, value)? {
            let ObsoleteGroupRecord::ConsumerGroupPartitionMetadata(key, value) = record;
            match value {
                Some(_) => self.obsolete.insert(key.group_id),
                None => self.obsolete.remove(&key.group_id),
            };
        } else {
            tracing::debug!(%at, "skipping a group record of unknown type");
        }
        Ok(())
    }

    fn replay_record(&mut self, record: GroupRecord, at: Offset, producer: Option<ProducerId>, now: Millis) {
        match record {
            GroupRecord::OffsetCommit(key, value) => {
                let partition = TopicPartition::new(key.topic.as_str(), key.partition);
                match value {
                    Some(value) => {
                        let offset = TopicOffset { topic_id: value.topic_id, committed: value.into() };
                        self.group(&key.group, now).offsets.record(partition, offset, at, producer);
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

    fn replay_streams_group(&mut self, record: StreamsGroupRecord, now: Millis) {
        let group = self.group(record.group_id(), now);
        match &mut group.kind {
            Kind::Streams(_) if matches!(record, StreamsGroupRecord::Metadata(_, None)) => {
                group.kind = Kind::Classic(ClassicGroup::new(group.id.clone(), now));
            }
            Kind::Streams(group) => group.replay(record),
            _ if record.is_tombstone() => {}
            _ => {
                let mut streams = StreamsGroup::new(group.id.clone());
                streams.replay(record);
                group.kind = Kind::Streams(streams);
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
            Kind::Classic(_) | Kind::Share(_) | Kind::Streams(_) if is_tombstone => {}
            Kind::Classic(_) | Kind::Share(_) | Kind::Streams(_) => {
                let mut state = GroupState::default();
                state.replay(record);
                group.kind = Kind::Consumer(ConsumerGroup::new(group.id.clone(), state));
            }
        }
    }

    /// The whole log has been replayed: sessions begin to count.
    pub(super) fn begin(&mut self, now: Millis) {
        // Left in the log, such a record would bring a deleted group back in Kafka's coordinator.
        for group_id in std::mem::take(&mut self.obsolete) {
            let key = ConsumerGroupMetadataKey { group_id };
            let tombstone = ObsoleteGroupRecord::ConsumerGroupPartitionMetadata(key, None);
            self.entries.push(entry(None, vec![tombstone], Step::Nothing));
        }
        // Tombstones leave groups behind of which nothing is known.
        self.groups.retain(|_, group| !group.is_unheard_of());
        for group_id in self.groups.keys().cloned().collect::<Vec<_>>() {
            self.step(&group_id, now, |group, context| match &mut group.kind {
                Kind::Classic(_) => {}
                Kind::Consumer(group) => group.begin_sessions(context),
                Kind::Share(group) => group.begin_sessions(context),
                Kind::Streams(group) => group.begin_sessions(context),
            });
        }
        if !self.groups.is_empty() {
            tracing::info!(groups = self.groups.len(), "groups loaded");
        }
    }
}
