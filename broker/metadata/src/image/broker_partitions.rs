//! An index from each broker to its partitions, so that handling a change to one broker does not scan every
//! partition.

use imbl::{OrdMap, OrdSet};
use wire::ids::{BrokerId, TopicName};

use super::PartitionImage;

/// The partitions of each broker.
#[derive(Clone, Default, PartialEq)]
pub(super) struct BrokerPartitions {
    pub(super) all: Index,
    /// The leaderless partitions, indexed separately because brokers query them on every heartbeat and metadata
    /// change.
    pub(super) leaderless: Index,
    /// The number of partitions that `all` has for each broker that has any.
    pub(super) counts: OrdMap<BrokerId, usize>,
}

/// Maps a broker and a topic to the numbers of that topic's partitions on the broker. An entry is removed when its
/// set becomes empty, so that images with the same metadata compare equal regardless of their history.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Index(OrdMap<(BrokerId, TopicName), OrdSet<i32>>);

/// The partition state that determines its entries in the per-broker index. The default value represents a
/// partition that does not exist.
#[derive(Default)]
pub(super) struct Membership {
    brokers: Vec<BrokerId>,
    is_leaderless: bool,
}

impl Membership {
    /// Collects a partition's replicas, leader, ISR and ELR. In imported metadata, the last three may include
    /// brokers that are not replicas.
    pub(super) fn of(partition: &PartitionImage) -> Self {
        let mut brokers = partition.replicas.clone();
        let others = partition.isr.iter().chain(&partition.eligible).chain(&partition.leader);
        brokers.extend(others.filter(|broker| !partition.replicas.contains(broker)));
        brokers.sort_unstable();
        brokers.dedup();
        Self { brokers, is_leaderless: partition.leader.is_none() }
    }

    fn leaderless(&self) -> &[BrokerId] {
        if self.is_leaderless { &self.brokers } else { &[] }
    }
}

impl BrokerPartitions {
    pub(super) fn update(&mut self, topic: &TopicName, index: i32, before: &Membership, after: &Membership) {
        self.all.update(topic, index, &before.brokers, &after.brokers);
        self.leaderless.update(topic, index, before.leaderless(), after.leaderless());
        for broker in before.brokers.iter().filter(|broker| !after.brokers.contains(broker)) {
            match self.counts.get_mut(broker) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.counts.remove(broker)),
            }
        }
        for broker in after.brokers.iter().filter(|broker| !before.brokers.contains(broker)) {
            *self.counts.entry(*broker).or_default() += 1;
        }
    }
}

impl Index {
    /// Moves a partition from the brokers `before` to the brokers `after`.
    fn update(&mut self, topic: &TopicName, index: i32, before: &[BrokerId], after: &[BrokerId]) {
        for broker in before.iter().filter(|broker| !after.contains(broker)) {
            let key = (*broker, topic.clone());
            let Some(indexes) = self.0.get_mut(&key) else { continue };
            indexes.remove(&index);
            if indexes.is_empty() {
                self.0.remove(&key);
            }
        }
        for broker in after.iter().filter(|broker| !before.contains(broker)) {
            self.0.entry((*broker, topic.clone())).or_default().insert(index);
        }
    }

    /// A broker's topics in the order of names, each with its partition indexes.
    pub(super) fn of(&self, broker: BrokerId) -> impl Iterator<Item = (&TopicName, &OrdSet<i32>)> {
        let entries = self.0.range((broker, TopicName::from(""))..);
        entries.take_while(move |((id, _), _)| *id == broker).map(|((_, topic), indexes)| (topic, indexes))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;
    use wire::ids::TopicId;
    use wire::records::metadata::{
        ClearElrRecord, MetadataRecord, PartitionChangeRecord, PartitionRecord, RemoveTopicRecord,
        TopicRecord,
    };

    use super::*;
    use crate::MetadataImage;

    fn record() -> impl Strategy<Value = MetadataRecord> {
        let brokers = || prop::collection::vec((0..5).prop_map(BrokerId), 0..3);
        (0..14, 1..4_u128, 0..3, brokers(), brokers()).prop_map(|(kind, id, partition_id, replicas, isr)| {
            let topic_id = TopicId(Uuid::from_u128(id));
            let name = TopicName::from(&*format!("t{id}"));
            let change = PartitionChangeRecord { topic_id, partition_id, ..Default::default() };
            match kind {
                0 => RemoveTopicRecord { topic_id }.into(),
                1 | 2 => TopicRecord { name, topic_id }.into(),
                3 => ClearElrRecord { topic_name: name }.into(),
                4 | 5 => PartitionChangeRecord { replicas: Some(replicas), ..change }.into(),
                6 => PartitionChangeRecord { eligible_leader_replicas: Some(isr), ..change }.into(),
                7 => PartitionChangeRecord { isr: Some(isr), ..change }.into(),
                8 | 9 => {
                    PartitionChangeRecord { leader: *isr.first().unwrap_or(&BrokerId(-1)), ..change }.into()
                }
                _ => PartitionRecord { topic_id, partition_id, replicas, isr, ..Default::default() }.into(),
            }
        })
    }

    proptest! {
        #[test]
        fn the_index_lists_what_a_scan_finds(records in prop::collection::vec(record(), 0..60)) {
            let mut image = MetadataImage::default();
            for record in records {
                // Skip a `TopicRecord` for an existing topic, because a controller never writes one.
                if !matches!(&record, MetadataRecord::Topic(it) if image.topic_by_id(it.topic_id).is_some()) {
                    image.apply(record);
                }
            }
            for broker in (0..5).map(BrokerId) {
                let scanned = image.topics().flat_map(|topic| {
                    let own = topic.partitions.iter().filter(|(_, it)| Membership::of(it).brokers.contains(&broker));
                    own.map(|(index, _)| (&topic.name, *index))
                });
                let indexed = image.partitions_of(broker).map(|(topic, index, _)| (&topic.name, index));
                prop_assert_eq!(Vec::from_iter(indexed), Vec::from_iter(scanned));
                prop_assert_eq!(image.replica_count(broker), image.partitions_of(broker).count());
                let scanned = image.partitions_of(broker).filter(|(_, _, it)| it.leader.is_none());
                prop_assert!(image.leaderless_partitions_of(broker).eq(scanned));
            }
            let mut copy = MetadataImage::default();
            image.to_records().for_each(|record| copy.apply(record));
            prop_assert!(copy.broker_partitions == image.broker_partitions);
        }
    }
}
