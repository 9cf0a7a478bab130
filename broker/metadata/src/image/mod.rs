//! The cluster as the metadata records describe it.

mod acls;
mod broker;
mod broker_partitions;
mod builder;
mod config;
mod debug;
mod removals;
mod snapshot;
mod topic;
mod topic_names;

use std::sync::Arc;

use imbl::OrdMap;
use uuid::Uuid;
use wire::ids::{BrokerId, ProducerId, TopicId, TopicName};
use wire::records::metadata::{
    AccessControlEntryRecord, ClientQuotaRecord, DelegationTokenRecord, Endpoint, MetadataRecord,
    PartitionChangeRecord, PartitionRecord, RegisterControllerRecord, UserScramCredentialRecord,
};

pub use broker::BrokerImage;
use broker_partitions::{BrokerPartitions, Index, Membership};
pub use builder::ImageBuilder;
pub use config::ConfigResource;
pub use removals::Removals;
pub use topic::{PartitionImage, TopicImage};
pub use topic_names::TopicNames;

/// The cluster metadata at one offset. Clones share unchanged data, so it is cheap to create an image for
/// each committed batch and to diff two images.
#[derive(Clone, Default, PartialEq)]
pub struct MetadataImage {
    topics: OrdMap<TopicName, Arc<TopicImage>>,
    topic_names: OrdMap<TopicId, TopicName>,
    broker_partitions: BrokerPartitions,
    brokers: OrdMap<BrokerId, Arc<BrokerImage>>,
    controllers: OrdMap<BrokerId, Arc<RegisterControllerRecord>>,
    configs: OrdMap<ConfigResource, OrdMap<String, String>>,
    features: OrdMap<String, i16>,
    next_producer_id: ProducerId,
    access: AccessImage,
    acl_index: acls::AclIndex,
    removals: Removals,
}

/// ACLs, credentials and quotas from the metadata records. The image only stores them.
#[derive(Clone, Default, PartialEq)]
pub struct AccessImage {
    /// ACLs by id.
    pub rules: OrdMap<Uuid, Arc<AccessControlEntryRecord>>,
    /// SCRAM credentials by user and mechanism.
    pub credentials: OrdMap<(String, i8), Arc<UserScramCredentialRecord>>,
    /// Delegation tokens by their id.
    pub tokens: OrdMap<String, Arc<DelegationTokenRecord>>,
    /// Client quotas by entity and key.
    pub quotas: OrdMap<(QuotaTarget, String), f64>,
}

/// A quota's entity: pairs of type and name, where no name means the default.
pub type QuotaTarget = Vec<(String, Option<String>)>;

impl MetadataImage {
    /// The topic of that name.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&TopicImage> {
        self.topics.get(name).map(Arc::as_ref)
    }

    /// The topic with that id.
    #[must_use]
    pub fn topic_by_id(&self, id: TopicId) -> Option<&TopicImage> {
        self.topic(self.topic_names.get(&id)?.as_str())
    }

    /// One partition of the topic with that id.
    #[must_use]
    pub fn partition(&self, topic: TopicId, partition: i32) -> Option<&PartitionImage> {
        self.topic_by_id(topic)?.partitions.get(&partition).map(Arc::as_ref)
    }

    /// Every topic, in the order of names.
    pub fn topics(&self) -> impl Iterator<Item = &TopicImage> {
        self.topics.values().map(Arc::as_ref)
    }

    /// The partitions in which `broker` is a replica, the leader, or a member of the ISR or ELR, ordered by topic
    /// name and partition index. This uses an index and does not scan all partitions.
    pub fn partitions_of(
        &self,
        broker: BrokerId,
    ) -> impl Iterator<Item = (&TopicImage, i32, &PartitionImage)> {
        self.indexed(&self.broker_partitions.all, broker)
    }

    /// The number of partitions in [`partitions_of`](Self::partitions_of).
    pub(crate) fn replica_count(&self, broker: BrokerId) -> usize {
        self.broker_partitions.counts.get(&broker).copied().unwrap_or(0)
    }

    /// Like [`partitions_of`](Self::partitions_of), but visits only the leaderless partitions.
    pub fn leaderless_partitions_of(
        &self,
        broker: BrokerId,
    ) -> impl Iterator<Item = (&TopicImage, i32, &PartitionImage)> {
        self.indexed(&self.broker_partitions.leaderless, broker)
    }

    fn indexed<'a>(
        &'a self,
        index: &'a Index,
        broker: BrokerId,
    ) -> impl Iterator<Item = (&'a TopicImage, i32, &'a PartitionImage)> {
        let topics = index.of(broker);
        topics.filter_map(|(name, indexes)| Some((self.topic(name.as_str())?, indexes))).flat_map(
            |(topic, indexes)| {
                indexes
                    .iter()
                    .filter_map(move |index| Some((topic, *index, topic.partitions.get(index)?.as_ref())))
            },
        )
    }

    /// The topics in name order, starting at `name` inclusive.
    pub fn topics_from(&self, name: &str) -> impl Iterator<Item = &TopicImage> {
        self.topics.range(TopicName::from(name)..).map(|(_, topic)| topic.as_ref())
    }

    /// The names of the topics that were created, changed or deleted since `before`.
    pub fn changed_topics<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a TopicName> {
        use imbl::ordmap::DiffItem;
        before.topics.diff(&self.topics).map(|change| match change {
            DiffItem::Add(name, _) | DiffItem::Remove(name, _) | DiffItem::Update { new: (name, _), .. } => {
                name
            }
        })
    }

    /// The resources whose dynamic configs have changed since `before`.
    pub fn changed_configs<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = &'a ConfigResource> {
        use imbl::ordmap::DiffItem;
        before.configs.diff(&self.configs).map(|change| match change {
            DiffItem::Add(resource, _)
            | DiffItem::Remove(resource, _)
            | DiffItem::Update { new: (resource, _), .. } => resource,
        })
    }

    /// The broker with that id, alive or not.
    #[must_use]
    pub fn broker(&self, id: BrokerId) -> Option<&BrokerImage> {
        self.brokers.get(&id).map(Arc::as_ref)
    }

    /// Every registered broker, alive or not.
    pub fn brokers(&self) -> impl Iterator<Item = &BrokerImage> {
        self.brokers.values().map(Arc::as_ref)
    }

    /// A broker's endpoint for the named listener.
    #[must_use]
    pub fn endpoint(&self, broker: BrokerId, listener: &str) -> Option<&Endpoint> {
        self.broker(broker)?.endpoints.iter().find(|endpoint| endpoint.name.eq_ignore_ascii_case(listener))
    }

    /// The registration of the controller with that id.
    #[must_use]
    pub fn controller(&self, id: BrokerId) -> Option<&RegisterControllerRecord> {
        self.controllers.get(&id).map(Arc::as_ref)
    }

    /// Every registered controller.
    pub fn controllers(&self) -> impl Iterator<Item = &RegisterControllerRecord> {
        self.controllers.values().map(Arc::as_ref)
    }

    /// A resource's own configs, without defaults.
    pub fn configs(&self, resource: &ConfigResource) -> impl Iterator<Item = (&str, &str)> {
        self.configs.get(resource).into_iter().flatten().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// The dynamic value of `key` that is set directly on `resource`. Defaults are not consulted.
    #[must_use]
    pub fn config(&self, resource: &ConfigResource, key: &str) -> Option<&str> {
        self.configs.get(resource)?.get(key).map(String::as_str)
    }

    /// A topic's own configs, without defaults.
    pub fn topic_configs(&self, topic: &str) -> impl Iterator<Item = (&str, &str)> {
        let configs = self.configs.get(&ConfigResource::Topic(topic.into()));
        configs.into_iter().flatten().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Every resource that has dynamic configs.
    pub fn configured(&self) -> impl Iterator<Item = &ConfigResource> {
        self.configs.keys()
    }

    /// A feature's finalized level; 0 if it is disabled.
    #[must_use]
    pub fn feature(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or_default()
    }

    /// Every feature that is on, with its level.
    pub fn features(&self) -> impl Iterator<Item = (&str, i16)> {
        self.features.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// The first producer id that no broker has been given.
    #[must_use]
    pub fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id
    }

    /// ACLs, credentials and quotas.
    #[must_use]
    pub fn access(&self) -> &AccessImage {
        &self.access
    }

    /// The topics that were deleted and the replicas that were moved away.
    #[must_use]
    pub fn removals(&self) -> &Removals {
        &self.removals
    }

    /// Applies the next record of the metadata log. Ignores records that refer to a missing entity, and the begin,
    /// end and abort transaction records, which the caller must handle.
    pub fn apply(&mut self, record: MetadataRecord) {
        use MetadataRecord as R;
        match record {
            R::RegisterBroker(record) => {
                self.brokers.insert(record.broker_id, Arc::new(record.into()));
            }
            R::BrokerRegistrationChange(change) => {
                self.change_broker(change.broker_id, |broker| broker.apply(change));
            }
            R::FenceBroker(record) => self.change_broker(record.id, |broker| broker.fenced = true),
            R::UnfenceBroker(record) => self.change_broker(record.id, |broker| broker.fenced = false),
            R::UnregisterBroker(record) => {
                self.brokers.remove(&record.broker_id);
            }
            R::RegisterController(record) => {
                self.controllers.insert(record.controller_id, Arc::new(record));
            }
            R::UnregisterController(record) => {
                self.controllers.remove(&record.controller_id);
            }
            R::Topic(record) => {
                self.topic_names.insert(record.topic_id, record.name.clone());
                let replaced = self.topics.insert(record.name.clone(), Arc::new(TopicImage::new(record)));
                self.unindex(replaced);
            }
            R::RemoveTopic(record) => self.remove_topic(record.topic_id),
            R::Partition(record) => self.put_partition(record),
            R::PartitionChange(change) => self.change_partition(change),
            R::ClearElr(record) => self.clear_eligible(&record.topic_name),
            R::Config(record) => self.configure(record),
            R::FeatureLevel(record) if record.feature_level == 0 => {
                self.features.remove(&record.name);
            }
            R::FeatureLevel(record) => {
                self.features.insert(record.name, record.feature_level);
            }
            R::ProducerIds(record) => self.next_producer_id = record.next_producer_id,
            R::AccessControlEntry(record) => self.add_acl(record),
            R::RemoveAccessControlEntry(record) => self.remove_acl(record.id),
            R::UserScramCredential(record) => {
                let key = (record.name.clone(), record.mechanism);
                self.access.credentials.insert(key, Arc::new(record));
            }
            R::RemoveUserScramCredential(record) => {
                self.access.credentials.remove(&(record.name, record.mechanism));
            }
            R::DelegationToken(record) => {
                self.access.tokens.insert(record.token_id.clone(), Arc::new(record));
            }
            R::RemoveDelegationToken(record) => {
                self.access.tokens.remove(&record.token_id);
            }
            R::ClientQuota(record) => self.set_quota(record),
            R::NoOp(_)
            | R::ZkMigrationState(_)
            | R::BeginTransaction(_)
            | R::EndTransaction(_)
            | R::AbortTransaction(_) => {}
        }
    }

    fn change_broker(&mut self, id: BrokerId, change: impl FnOnce(&mut BrokerImage)) {
        if let Some(broker) = self.brokers.get_mut(&id) {
            change(Arc::make_mut(broker));
        }
    }

    /// Changes one partition of a topic, and updates the index of partitions by broker.
    fn change_topic(&mut self, id: TopicId, index: i32, change: impl FnOnce(&mut TopicImage)) {
        if let Some(topic) = self.topic_names.get(&id).and_then(|name| self.topics.get_mut(name)) {
            let membership = |topic: &TopicImage| {
                topic.partitions.get(&index).map(|it| Membership::of(it)).unwrap_or_default()
            };
            let before = membership(topic);
            change(Arc::make_mut(topic));
            self.broker_partitions.update(&topic.name, index, &before, &membership(topic));
        }
    }

    fn unindex(&mut self, topic: Option<Arc<TopicImage>>) {
        let Some(topic) = topic else { return };
        for (index, partition) in &topic.partitions {
            self.broker_partitions.update(
                &topic.name,
                *index,
                &Membership::of(partition),
                &Membership::default(),
            );
        }
    }

    fn remove_topic(&mut self, id: TopicId) {
        if let Some(name) = self.topic_names.remove(&id) {
            self.configs.remove(&ConfigResource::Topic(name.clone()));
            let removed = self.topics.remove(&name);
            self.unindex(removed);
            self.removals.delete_topic(id, name);
        }
    }

    fn record_removed_replicas(&mut self, topic: TopicId, index: i32, replicas: &[BrokerId]) {
        if let Some(before) = self.partition(topic, index).cloned() {
            self.removals.change_replicas(topic, index, &before, replicas);
        }
    }

    fn put_partition(&mut self, record: PartitionRecord) {
        self.record_removed_replicas(record.topic_id, record.partition_id, &record.replicas);
        self.change_topic(record.topic_id, record.partition_id, |topic| {
            topic.partitions.insert(record.partition_id, Arc::new(record.into()));
        });
    }

    fn change_partition(&mut self, change: PartitionChangeRecord) {
        if let Some(replicas) = &change.replicas {
            self.record_removed_replicas(change.topic_id, change.partition_id, replicas);
        }
        self.change_topic(change.topic_id, change.partition_id, |topic| {
            if let Some(partition) = topic.partitions.get_mut(&change.partition_id) {
                Arc::make_mut(partition).apply(change);
            }
        });
    }

    fn clear_eligible(&mut self, name: &TopicName) {
        let topics: Vec<TopicId> = match name.as_str() {
            "" => self.topic_names.keys().copied().collect(),
            name => self.topic(name).map(|topic| topic.id).into_iter().collect(),
        };
        for topic_id in topics {
            for partition_id in self.topic_by_id(topic_id).map_or_else(Vec::new, TopicImage::with_eligible) {
                self.change_partition(PartitionChangeRecord {
                    topic_id,
                    partition_id,
                    eligible_leader_replicas: Some(Vec::new()),
                    last_known_elr: Some(Vec::new()),
                    ..Default::default()
                });
            }
        }
    }

    fn set_quota(&mut self, record: ClientQuotaRecord) {
        let mut entity: QuotaTarget =
            record.entity.into_iter().map(|part| (part.entity_type, part.entity_name)).collect();
        // Sort the quota entity's components, because Kafka writes them in any order.
        entity.sort();
        if record.remove {
            self.access.quotas.remove(&(entity, record.key));
        } else {
            self.access.quotas.insert((entity, record.key), record.value);
        }
    }
}

#[cfg(test)]
mod tests {
    use wire::ids::{DirectoryId, LeaderEpoch};
    use wire::records::metadata::{ConfigRecord, FeatureLevelRecord, RemoveTopicRecord, TopicRecord};

    use super::*;

    fn with_topic() -> (MetadataImage, TopicId) {
        let topic_id = TopicId::random();
        let mut image = MetadataImage::default();
        image.apply(FeatureLevelRecord { name: "metadata.version".into(), feature_level: 30 }.into());
        image.apply(TopicRecord { name: "t".into(), topic_id }.into());

        let partition = PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![BrokerId(1), BrokerId(2)],
            isr: vec![BrokerId(1), BrokerId(2)],
            leader: BrokerId(1),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            ..Default::default()
        };
        image.apply(partition.into());

        let config = ConfigRecord {
            resource_type: 2,
            resource_name: "t".into(),
            name: "retention.ms".into(),
            value: Some("1".into()),
        };
        image.apply(config.into());
        (image, topic_id)
    }

    #[test]
    fn a_partition_change_keeps_absent_fields() {
        let (mut image, topic_id) = with_topic();
        let before = image.clone();
        let change = PartitionChangeRecord {
            partition_id: 0,
            topic_id,
            leader: BrokerId(2),
            replicas: Some(vec![BrokerId(2), BrokerId(3)]),
            ..Default::default()
        };
        image.apply(change.into());
        let partition = image.partition(topic_id, 0).unwrap();
        assert_eq!((partition.leader, partition.leader_epoch), (Some(BrokerId(2)), LeaderEpoch(1)));
        assert_eq!(partition.isr, [BrokerId(1), BrokerId(2)]);
        assert_eq!(partition.directory_of(BrokerId(3)), Some(DirectoryId::UNASSIGNED));
        assert_eq!(
            before.partition(topic_id, 0).unwrap().leader,
            Some(BrokerId(1)),
            "images do not share changes"
        );
        assert_eq!(image.changed_topics(&before).collect::<Vec<_>>(), [&TopicName::from("t")]);
    }

    #[test]
    fn a_deleted_topic_takes_its_configs_with_it() {
        let (mut image, topic_id) = with_topic();
        assert_eq!(image.topic_configs("t").collect::<Vec<_>>(), [("retention.ms", "1")]);
        image.apply(RemoveTopicRecord { topic_id }.into());
        assert!(image.topic("t").is_none() && image.topic_by_id(topic_id).is_none());
        assert_eq!(image.topic_configs("t").count(), 0);
    }

    #[test]
    fn an_image_round_trips_through_its_records() {
        let (image, _) = with_topic();
        let mut copy = MetadataImage::default();
        image.to_records().for_each(|record| copy.apply(record));
        assert_eq!(copy, image);
    }
}
