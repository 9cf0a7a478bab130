//! The newest metadata as groups see it.

use coordinator::group::{GroupConfig, ProtocolSettings, Topic, Topics};
use metadata::image::ConfigResource;
use metadata::{BrokerImage, MetadataImage, TopicImage};
use tokio::sync::watch;
use wire::ids::{TopicId, TopicName};

use crate::lifecycle::Metadata;

/// The cluster's topics at any moment.
#[derive(Clone, Debug)]
pub(super) struct LiveTopics(pub(super) watch::Receiver<Metadata>);

impl LiveTopics {
    fn find(&self, find: impl FnOnce(&MetadataImage) -> Option<&TopicImage>) -> Option<Topic> {
        let metadata = self.0.borrow();
        let topic = find(&metadata.image)?;
        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        Some(Topic { id: topic.id, name: topic.name.clone(), partitions })
    }
}

impl Topics for LiveTopics {
    fn version(&self) -> i64 {
        self.0.borrow().offset.0
    }

    fn by_name(&self, name: &str) -> Option<Topic> {
        self.find(|image| image.topic(name))
    }

    fn by_id(&self, id: TopicId) -> Option<Topic> {
        self.find(|image| image.topic_by_id(id))
    }

    fn settings_of(&self, group_id: &str, common: &GroupConfig) -> Option<GroupConfig> {
        let metadata = self.0.borrow();
        let mut own = None;
        for (key, value) in metadata.image.configs(&ConfigResource::Group(group_id.to_owned())) {
            let Ok(value) = value.parse::<i32>() else { continue };
            let own = own.get_or_insert_with(|| common.clone());
            match key {
                "consumer.session.timeout.ms" => own.consumer_session_timeout_ms = value.into(),
                "consumer.heartbeat.interval.ms" => own.consumer_heartbeat_interval_ms = value,
                "share.session.timeout.ms" => own.share_session_timeout_ms = value.into(),
                "share.heartbeat.interval.ms" => own.share_heartbeat_interval_ms = value,
                _ => {}
            }
        }
        own
    }

    fn protocol_settings(&self, _group_id: &str) -> ProtocolSettings {
        let mut settings = ProtocolSettings::default();
        settings.has_first_release_brokers = self.0.borrow().image.brokers().any(is_of_first_release);
        settings
    }

    fn names(&self) -> Vec<TopicName> {
        self.0.borrow().image.topics().map(|topic| topic.name.clone()).collect()
    }
}

/// The first release is the only broker, of Plimsoll or Kafka, that registers with this range.
fn is_of_first_release(broker: &BrokerImage) -> bool {
    broker.features.iter().any(|feature| {
        feature.name == "metadata.version"
            && (feature.min_supported_version, feature.max_supported_version) == (25, 30)
    })
}
