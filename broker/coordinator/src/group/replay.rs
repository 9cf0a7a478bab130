//! Rebuilds the groups from the log.

use std::sync::Arc;

use wire::ids::{Offset, ProducerId, TopicPartition};
use wire::records::group::{ConsumerGroupMetadataKey, GroupRecord, ObsoleteGroupRecord};
use wire::records::schema::SchemaError;
use wire::records::streams_group::StreamsGroupRecord;

use crate::journal::{Millis, Record};

use super::classic::ClassicGroup;
use super::consumer::ConsumerGroup;
use super::kind::Kind;
use super::offsets::TopicOffset;
use super::runtime::Runtime;
use super::share::ShareGroup;
use super::streams::StreamsGroup;
use super::{Groups, Step, entry};

impl Groups {
    /// Applies the record at offset `at`. `producer` is set if it is transactional.
    pub(super) fn replay_bytes(
        &mut self,
        record: &Record,
        at: Offset,
        producer: Option<ProducerId>,
        now: Millis,
    ) -> Result<(), SchemaError> {
        let key = &record.key;
        let value = record.value.as_deref();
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
                let group = self.find_or_create(&key.group, now);
                let Some(value) = value else { return group.offsets.forget(&partition) };
                let offset = TopicOffset { topic_id: value.topic_id, committed: value.into() };
                group.offsets.record(partition, offset, at, producer);
                if let Some(producer) = producer {
                    let group_id = group.kind.id().clone();
                    self.transactions.entry(producer).or_default().insert(group_id);
                }
            }
            GroupRecord::GroupMetadata(key, value) => {
                let kind = &mut self.find_or_create(&key.group, now).kind;
                let id = kind.id().clone();
                match value {
                    Some(value) => *kind = Kind::Classic(ClassicGroup::from_record(id, Arc::new(value), now)),
                    None if !matches!(kind, Kind::Classic(_)) => {}
                    None => *kind = Kind::unused(id, now),
                }
            }
            _ if record.is_of_share_group() => self.replay_share_group(record, now),
            _ => self.replay_consumer_group(record, now),
        }
    }

    fn replay_share_group(&mut self, record: GroupRecord, now: Millis) {
        let kind = &mut self.find_or_create(record.group_id(), now).kind;
        match kind {
            Kind::Share(_) if matches!(record, GroupRecord::ShareGroupMetadata(_, None)) => {
                *kind = Kind::unused(kind.id().clone(), now);
            }
            Kind::Share(group) => group.replay(record),
            _ if record.is_tombstone() => {}
            _ => {
                let mut group = ShareGroup::new(kind.id().clone(), Arc::default());
                group.replay(record);
                *kind = Kind::Share(group);
            }
        }
    }

    fn replay_streams_group(&mut self, record: StreamsGroupRecord, now: Millis) {
        let kind = &mut self.find_or_create(record.group_id(), now).kind;
        match kind {
            Kind::Streams(_) if matches!(record, StreamsGroupRecord::Metadata(_, None)) => {
                *kind = Kind::unused(kind.id().clone(), now);
            }
            Kind::Streams(group) => group.replay(record),
            _ if record.is_tombstone() => {}
            _ => {
                let mut group = StreamsGroup::new(kind.id().clone(), Arc::default());
                group.replay(record);
                *kind = Kind::Streams(group);
            }
        }
    }

    fn replay_consumer_group(&mut self, record: GroupRecord, now: Millis) {
        let kind = &mut self.find_or_create(record.group_id(), now).kind;
        match kind {
            Kind::Consumer(_) if matches!(record, GroupRecord::ConsumerGroupMetadata(_, None)) => {
                *kind = Kind::unused(kind.id().clone(), now);
            }
            Kind::Consumer(group) => group.replay(record),
            // Ignore a consumer group tombstone if the group is not currently a consumer group. The next arm would
            // otherwise replace the group, such as a classic group that took over the id, with an empty consumer
            // group.
            _ if record.is_tombstone() => {}
            _ => {
                let mut group = ConsumerGroup::new(kind.id().clone(), Arc::default());
                group.replay(record);
                *kind = Kind::Consumer(group);
            }
        }
    }

    /// Finishes loading and starts the session timers.
    pub(super) fn begin(&mut self, now: Millis) {
        // Write tombstones for the records of an obsolete type that replay found. If they stayed in the log, an
        // Apache Kafka coordinator replaying it would recreate the group even after its deletion.
        for group_id in std::mem::take(&mut self.obsolete) {
            let key = ConsumerGroupMetadataKey { group_id };
            let tombstone = ObsoleteGroupRecord::ConsumerGroupPartitionMetadata(key, None);
            self.entries.push(entry(None, vec![tombstone], Step::Nothing));
        }
        // Drop the empty group entries that replaying tombstones leaves behind.
        self.groups.retain(|_, group| !group.is_unused());
        for group in self.groups.values_mut() {
            group.runtime = Runtime::new(group.kind.stored());
            group.is_visible = true;
        }
        for group_id in self.groups.keys().cloned().collect::<Vec<_>>() {
            self.step(&group_id, now, |kind, context| {
                if let Kind::Classic(group) = kind {
                    group.restart_timeouts(context.now);
                }
                kind.start_sessions(context);
                kind.resume(context);
            });
        }
        if !self.groups.is_empty() {
            tracing::info!(groups = self.groups.len(), "groups loaded");
        }
    }
}
