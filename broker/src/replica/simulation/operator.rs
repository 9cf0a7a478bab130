//! Simulates an operator's admin requests. The controller may reject any of them, but an accepted request must never
//! cause record loss.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, CreateTopicsRequest, IncrementalAlterConfigsRequest, TopicName,
    UpdateFeaturesRequest,
};
use metadata::controller;
use metadata::image::ConfigResource;
use rand::RngExt as _;
use rand::seq::SliceRandom as _;
use wire::ids::{BrokerId, TopicId};

use super::{BROKERS, MIN_ISR, TOPIC, World};

impl World {
    pub(super) fn create_topic(&mut self) {
        let topic = CreatableTopic::default()
            .with_name(TopicName(TOPIC.into()))
            .with_num_partitions(1)
            .with_replication_factor(self.random.random_range(1..=3));
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let created = self.decide(|draft| controller::create_topics(draft, request));
        self.topic = TopicId(created.topics[0].topic_id);
    }

    pub(super) fn operate(&mut self, id: i32) {
        match self.random.random_range(0..16) {
            0..6 if !self.has_hidden_loss() => {
                let mut target: Vec<i32> = (1..=BROKERS).collect();
                target.shuffle(&mut self.random);
                target.truncate(self.random.random_range(1..=3));
                self.reassign(Some(target));
            }
            6 | 7 if !self.has_hidden_loss() => self.reassign(None),
            // Do not change configs while a replica is recovering from a power loss. That fault was injected only
            // because the current `min.insync.replicas` tolerates it, and under other settings Kafka's protocol could
            // legitimately lose records.
            _ if self.lost_power.is_some() => {}
            8..11 => self.alter_min_isr(&ConfigResource::Topic(TOPIC.into())),
            11 | 12 => self.alter_min_isr(&ConfigResource::Broker(None)),
            13 => self.alter_min_isr(&ConfigResource::Broker(Some(BrokerId(id)))),
            14 => self.update_elr_feature(),
            _ => self.decide(|draft| draft.balance_leaders()),
        }
    }

    /// Starts or retargets a reassignment, or cancels it.
    fn reassign(&mut self, target: Option<Vec<i32>>) {
        self.trace(format_args!("reassigning to {target:?}"));
        let target = target.map(|target| target.into_iter().map(Into::into).collect());
        let partition = ReassignablePartition::default().with_replicas(target);
        let topic =
            ReassignableTopic::default().with_name(TopicName(TOPIC.into())).with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        self.decide(|draft| controller::alter_reassignments(draft, request));
    }

    fn alter_min_isr(&mut self, resource: &ConfigResource) {
        let value = Some(self.random.random_range(0..=3)).filter(|value: &i32| *value > 0);
        self.trace(format_args!("setting {MIN_ISR} of {resource:?} to {value:?}"));
        // Half of the time, withhold new metadata from the leader, so that it keeps using the old value.
        if let Some(BrokerId(leader)) = self.partition().leader {
            self.broker(leader).has_stale_metadata |= self.random.random_bool(0.5);
        }
        let config = AlterableConfig::default()
            .with_name(MIN_ISR.into())
            .with_config_operation(value.is_none().into())
            .with_value(value.map(|value| value.to_string().into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(resource.kind())
            .with_resource_name(resource.name().into())
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        self.decide(|draft| controller::incremental_alter_configs(draft, request));
    }

    fn update_elr_feature(&mut self) {
        let is_enabled = self.random.random_bool(0.7);
        self.trace(format_args!("ELR enabled: {is_enabled}"));
        let update = FeatureUpdateKey::default()
            .with_feature("eligible.leader.replicas.version".into())
            .with_max_version_level(is_enabled.into())
            .with_allow_downgrade(!is_enabled);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        assert_eq!(self.decide(|draft| controller::update_features(draft, request)).error_code, 0);
    }
}
