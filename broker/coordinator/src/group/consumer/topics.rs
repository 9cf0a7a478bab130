//! The group coordinator's view of the cluster metadata.

use wire::ids::{TopicId, TopicName};

use crate::group::{GroupConfig, ProtocolSettings};

/// One topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic id.
    pub id: TopicId,
    /// Its name.
    pub name: TopicName,
    /// The number of partitions.
    pub partitions: i32,
}

/// A source of topic metadata and per-group configs.
pub trait Topics: std::fmt::Debug + Send + Sync {
    /// A counter that increases whenever the topics or the group configs change.
    fn version(&self) -> i64;
    /// The topic of that name.
    fn by_name(&self, name: &str) -> Option<Topic>;
    /// The topic with that id.
    fn by_id(&self, id: TopicId) -> Option<Topic>;
    /// All topic names.
    fn names(&self) -> Vec<TopicName>;

    /// The names of the topics that were created or deleted since `version`, and perhaps others. `None` if any topic
    /// may have become visible or hidden, as after a change of ACLs.
    fn names_changed_since(&self, _version: i64) -> Option<Vec<TopicName>> {
        None
    }

    /// Returns the broker-wide `common` settings with the group's config overrides applied, or `None` to use `common`
    /// unchanged.
    fn settings_of(&self, _group_id: &str, _common: &GroupConfig) -> Option<GroupConfig> {
        None
    }

    /// The group's effective settings for server-side assignment.
    fn protocol_settings(&self, _group_id: &str) -> ProtocolSettings {
        ProtocolSettings::default()
    }
}
