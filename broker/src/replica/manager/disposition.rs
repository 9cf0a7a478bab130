//! Decides whether to keep a local log, delete it or treat it as a stray. A log is never deleted just because the
//! metadata does not mention it.

use metadata::MetadataImage;
use storage::LogIdentity;
use wire::ids::{BrokerId, TopicId, TopicPartition};

/// The action for a local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disposition {
    /// Keep the log, because the metadata assigns this replica to this broker.
    Keep,
    /// Keep the log, but rewrite its `partition.metadata` with the given topic id.
    RepairTopicId(TopicId),
    /// Delete the log, because the metadata records that its topic was deleted or the replica was moved to another
    /// broker.
    Delete,
    /// Set the log aside as a stray, because the metadata neither assigns it to this broker nor records its removal.
    Stray,
}

pub(super) fn decide(
    image: &MetadataImage,
    me: BrokerId,
    name: &TopicPartition,
    log: LogIdentity,
) -> Disposition {
    let removals = image.removals();
    // Delete the log only if both its topic id and its name match a deleted topic. The id alone is not enough,
    // because a copy that an operator made under another name has the same id.
    if log.topic_id.and_then(|id| removals.deleted_topic(id)) == Some(&name.topic) {
        return Disposition::Delete;
    }
    let Some(topic) = image.topic(name.topic.as_str()) else { return Disposition::Stray };
    let Some(partition) = topic.partitions.get(&name.partition) else { return Disposition::Stray };
    if !partition.replicas.contains(&me) {
        // Do not delete a log whose latest leader epoch is newer than the epoch in which the replica was removed,
        // because that means the metadata is stale.
        let removed = removals.removed_replica(topic.id, name.partition, me);
        let was_moved = log.topic_id == Some(topic.id) && removed.is_some() && log.latest_epoch <= removed;
        return if was_moved { Disposition::Delete } else { Disposition::Stray };
    }
    match log.topic_id {
        Some(id) if id == topic.id => Disposition::Keep,
        Some(id) if is_damaged_copy(id, topic.id) => Disposition::RepairTopicId(topic.id),
        // The log has no topic id, so only its name links it to this topic. Give it the topic's id, unless it may
        // belong to another topic: a deleted topic had the same name, or the log has a leader epoch that this
        // partition has not reached.
        None if !removals.was_deleted(&name.topic) && log.latest_epoch <= Some(partition.leader_epoch) => {
            Disposition::RepairTopicId(topic.id)
        }
        _ => Disposition::Stray,
    }
}

/// Whether `found` is a corrupted form of `expected`. Two random ids do not share 12 of their 16 bytes by chance.
fn is_damaged_copy(found: TopicId, expected: TopicId) -> bool {
    found.0.as_bytes().iter().zip(expected.0.as_bytes()).filter(|(a, b)| a == b).count() >= 12
}

#[cfg(test)]
mod tests {
    use wire::ids::LeaderEpoch;
    use wire::records::metadata::{
        MetadataRecord, PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
    };

    use super::Disposition::*;
    use super::*;

    fn create(image: &mut MetadataImage, broker: i32) -> TopicId {
        let topic_id = TopicId::random();
        image.apply(TopicRecord { name: "t".into(), topic_id }.into());
        let replicas = vec![BrokerId(broker)];
        let leader_epoch = LeaderEpoch(3);
        image.apply(
            PartitionRecord { topic_id, partition_id: 0, replicas, leader_epoch, ..Default::default() }
                .into(),
        );
        topic_id
    }

    fn reassign(image: &mut MetadataImage, topic_id: TopicId, broker: i32) {
        let replicas = Some(vec![BrokerId(broker)]);
        image.apply(
            PartitionChangeRecord { topic_id, partition_id: 0, replicas, ..Default::default() }.into(),
        );
    }

    /// Round-trips `image` through snapshot records, and returns what broker 1 would do with the given log.
    fn decision(image: &MetadataImage, topic: &str, topic_id: Option<TopicId>, epoch: i32) -> Disposition {
        let mut loaded = MetadataImage::default();
        image.to_records().for_each(|record| loaded.apply(MetadataRecord::decode(&record.encode()).unwrap()));
        assert_eq!(&loaded, image);
        let log = LogIdentity { topic_id, latest_epoch: Some(LeaderEpoch(epoch)) };
        decide(&loaded, BrokerId(1), &TopicPartition::new(topic, 0), log)
    }

    #[test]
    fn only_a_recorded_deletion_deletes_a_topics_log() {
        let mut image = MetadataImage::default();
        assert_eq!(decision(&image, "t", Some(TopicId::random()), 0), Stray);
        let old = create(&mut image, 1);
        image.apply(RemoveTopicRecord { topic_id: old }.into());
        let new = create(&mut image, 1);
        assert_eq!(decision(&image, "t", Some(old), 0), Delete);
        assert_eq!(decision(&image, "t", Some(new), 0), Keep);
        assert_eq!(decision(&image, "t-backup", Some(old), 0), Stray);
        assert_eq!(decision(&image, "t", Some(TopicId::random()), 0), Stray);
        assert_eq!(decision(&image, "t", None, 0), Stray);
    }

    #[test]
    fn only_a_recorded_reassignment_deletes_a_replica() {
        let mut image = MetadataImage::default();
        let id = create(&mut image, 2);
        assert_eq!(decision(&image, "t", Some(id), 3), Stray);
        [1, 2, 3].into_iter().for_each(|broker| reassign(&mut image, id, broker));
        assert_eq!(decision(&image, "t", Some(id), 3), Delete);
        assert_eq!(decision(&image, "t", Some(id), 4), Stray);
        assert_eq!(decision(&image, "t", None, 3), Stray);
        reassign(&mut image, id, 1);
        assert_eq!(decision(&image, "t", Some(id), 3), Keep);
    }

    #[test]
    fn a_lost_topic_id_is_repaired_where_no_other_topic_can_be_meant() {
        let mut image = MetadataImage::default();
        let id = create(&mut image, 1);
        let flipped = TopicId(uuid::Uuid::from_u128(id.0.as_u128() ^ 0x3f0));
        assert_eq!(decision(&image, "t", Some(flipped), 3), RepairTopicId(id));
        assert_eq!(decision(&image, "t", None, 3), RepairTopicId(id));
        assert_eq!(decision(&image, "t", None, 4), Stray);
    }
}
