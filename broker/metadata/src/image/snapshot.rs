//! Converts an image to snapshot records.

use wire::ids::{BrokerEpoch, BrokerId, ProducerId};
use wire::records::metadata::{
    ClientQuotaRecord, ConfigRecord, FeatureLevelRecord, MetadataRecord, ProducerIdsRecord, QuotaEntity,
    RegisterBrokerRecord, TopicRecord,
};

use super::{MetadataImage, Removals};
use crate::features::{ELR_FEATURE, METADATA_VERSION};

impl MetadataImage {
    /// The records that rebuild this image. `metadata.version` comes first, as in Kafka's snapshots, because
    /// it determines which records can follow.
    pub fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let (first, others): (Vec<_>, Vec<_>) =
            self.features().partition(|(name, _)| *name == METADATA_VERSION);
        let features = first
            .into_iter()
            .chain(others)
            .map(|(name, feature_level)| FeatureLevelRecord { name: name.to_owned(), feature_level }.into());
        features
            .chain(self.controllers().cloned().map(Into::into))
            .chain(self.brokers().map(|broker| RegisterBrokerRecord::from(broker).into()))
            .chain(self.removals.topic_records())
            .chain(self.topic_records())
            .chain(self.config_records())
            .chain(self.producer_id_record())
            .chain(self.access_records())
    }

    /// The image as Apache Kafka's controllers would hold it: without the history of deleted topics and removed
    /// replicas, and without the ELR if that feature is off.
    pub(crate) fn for_kafka(&self) -> Self {
        let mut image = Self { removals: Removals::default(), ..self.clone() };
        if image.feature(ELR_FEATURE) == 0 {
            image.clear_eligible(&"".into());
        }
        image
    }

    fn topic_records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.topics().flat_map(|topic| {
            let record = TopicRecord { name: topic.name.clone(), topic_id: topic.id };
            let partitions = topic.partitions.iter();
            std::iter::once(record.into())
                .chain(self.removals.replica_records(topic.id))
                .chain(partitions.map(|(index, partition)| partition.to_record(topic.id, *index).into()))
        })
    }

    fn config_records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.configs.iter().flat_map(|(resource, configs)| {
            configs.iter().map(|(name, value)| {
                ConfigRecord {
                    resource_type: resource.kind(),
                    resource_name: resource.name(),
                    name: name.clone(),
                    value: Some(value.clone()),
                }
                .into()
            })
        })
    }

    fn producer_id_record(&self) -> Option<MetadataRecord> {
        let next_producer_id = self.next_producer_id;
        (next_producer_id > ProducerId(0)).then(|| {
            ProducerIdsRecord { broker_id: BrokerId::NONE, broker_epoch: BrokerEpoch(-1), next_producer_id }
                .into()
        })
    }

    fn access_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let access = &self.access;
        let quotas = access.quotas.iter().map(|((entity, key), value)| {
            let parts = entity.iter().cloned();
            let entity = parts.map(|(entity_type, entity_name)| QuotaEntity { entity_type, entity_name });
            ClientQuotaRecord { entity: entity.collect(), key: key.clone(), value: *value, remove: false }
                .into()
        });
        let rules = access.rules.values().map(|record| record.as_ref().clone().into());
        let credentials = access.credentials.values().map(|record| record.as_ref().clone().into());
        let tokens = access.tokens.values().map(|record| record.as_ref().clone().into());
        rules.chain(credentials).chain(tokens).chain(quotas)
    }
}
