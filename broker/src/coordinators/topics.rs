//! The group coordinator's view of the metadata.

use coordinator::group::{GroupConfig, MigrationPolicy, ProtocolSettings, Topic, Topics};
use metadata::image::ConfigResource;
use metadata::{BrokerImage, MetadataImage, TopicImage};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use wire::ids::{BrokerId, TopicId, TopicName};

use super::name_changes::NameChanges;
use crate::config::{GroupOverrides, GroupsConfig, assignor_name};
use crate::lifecycle::Metadata;

/// Looks up topics and group configs in the latest metadata image.
#[derive(Debug)]
pub(super) struct LiveTopics {
    pub(super) metadata: watch::Receiver<Metadata>,
    pub(super) me: BrokerId,
    pub(super) config: GroupsConfig,
    pub(super) name_changes: Mutex<NameChanges>,
}

impl LiveTopics {
    fn current_name_changes(&self) -> MutexGuard<'_, NameChanges> {
        let mut changes = self.name_changes.lock();
        let Metadata { image, offset, .. } = self.metadata.borrow().clone();
        changes.advance(&image, offset.0);
        changes
    }

    fn find(&self, find: impl FnOnce(&MetadataImage) -> Option<&TopicImage>) -> Option<Topic> {
        let metadata = self.metadata.borrow();
        let topic = find(&metadata.image)?;
        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        Some(Topic { id: topic.id, name: topic.name.clone(), partitions })
    }
}

impl Topics for LiveTopics {
    fn version(&self) -> i64 {
        self.metadata.borrow().offset.0
    }

    fn by_name(&self, name: &str) -> Option<Topic> {
        self.find(|image| image.topic(name))
    }

    fn by_id(&self, id: TopicId) -> Option<Topic> {
        self.find(|image| image.topic_by_id(id))
    }

    fn settings_of(&self, group_id: &str, common: &GroupConfig) -> Option<GroupConfig> {
        let metadata = self.metadata.borrow();
        let mut own = None;
        for (key, value) in metadata.image.configs(&ConfigResource::Group(group_id.to_owned())) {
            let Ok(value) = value.trim().parse::<i32>() else { continue };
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

    fn protocol_settings(&self, group_id: &str) -> ProtocolSettings {
        let image = &self.metadata.borrow().image;
        let config = &self.config;
        let own = GroupOverrides::new(image, group_id, self.me);
        let mut settings = ProtocolSettings::default();
        settings.has_first_release_brokers = image.brokers().any(is_of_first_release);
        settings.consumer_assignment_interval_ms =
            own.get("consumer.assignment.interval.ms", config.consumer_assignment_interval_ms).into();
        let assignors: Vec<_> =
            config.consumer_assignors.iter().filter_map(|name| assignor_name(name)).collect();
        if !assignors.is_empty() {
            settings.consumer_assignors = assignors;
        }
        settings.migration_policy = match config.consumer_migration_policy.to_ascii_lowercase().as_str() {
            "upgrade" => MigrationPolicy::Upgrade,
            "downgrade" => MigrationPolicy::Downgrade,
            "disabled" => MigrationPolicy::Disabled,
            _ => MigrationPolicy::Bidirectional,
        };
        settings.share_assignment_interval_ms =
            own.get("share.assignment.interval.ms", config.share_assignment_interval_ms).into();
        let streams = &mut settings.streams;
        streams.session_timeout_ms =
            own.get("streams.session.timeout.ms", config.streams_session_timeout_ms).into();
        streams.heartbeat_interval_ms =
            own.get("streams.heartbeat.interval.ms", config.streams_heartbeat_interval_ms);
        streams.initial_rebalance_delay_ms =
            own.get("streams.initial.rebalance.delay.ms", config.streams_initial_rebalance_delay_ms).into();
        streams.assignment_interval_ms =
            own.get("streams.assignment.interval.ms", config.streams_assignment_interval_ms).into();
        let standbys = own.get("streams.num.standby.replicas", config.streams_num_standby_replicas);
        streams.standby_replicas = usize::try_from(standbys).unwrap_or(0);
        streams.rack_aware_tags =
            own.list("streams.rack.aware.assignment.tags", &config.streams_rack_aware_assignment_tags);
        streams.task_offset_interval_ms =
            own.get("streams.task.offset.interval.ms", streams.task_offset_interval_ms);
        streams.acceptable_recovery_lag =
            own.get("streams.acceptable.recovery.lag", streams.acceptable_recovery_lag);
        streams.group_size_max = usize::try_from(config.streams_max_size).unwrap_or(0);
        streams.stores_topology_descriptions = config.streams_topology_description_plugin_class.is_some();
        settings
    }

    fn names_changed_since(&self, version: i64) -> Option<Vec<TopicName>> {
        self.current_name_changes().since(version)
    }

    fn names(&self) -> Vec<TopicName> {
        // The caller will ask what has changed since now.
        drop(self.current_name_changes());
        self.metadata.borrow().image.topics().map(|topic| topic.name.clone()).collect()
    }
}

/// Whether the broker runs release 0.1.0. No other release of Plimsoll or Kafka supports exactly
/// `metadata.version` 25 to 30.
fn is_of_first_release(broker: &BrokerImage) -> bool {
    broker.features.iter().any(|feature| {
        feature.name == "metadata.version"
            && (feature.min_supported_version, feature.max_supported_version) == (25, 30)
    })
}
