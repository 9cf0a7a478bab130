//! Dynamic configs by resource.

use wire::ids::{BrokerId, TopicName};
use wire::records::metadata::ConfigRecord;

use super::MetadataImage;

/// The resource that a config applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigResource {
    /// A topic.
    Topic(TopicName),
    /// One broker, or the default of all brokers.
    Broker(Option<BrokerId>),
    /// A subscription to client metrics (KIP-714).
    ClientMetrics(String),
    /// A consumer group (KIP-848).
    Group(String),
}

impl ConfigResource {
    /// The resource that the protocol's type and name stand for.
    #[must_use]
    pub fn new(kind: i8, name: &str) -> Option<Self> {
        match kind {
            2 => Some(Self::Topic(name.into())),
            4 if name.is_empty() => Some(Self::Broker(None)),
            4 => name.parse().ok().map(|id| Self::Broker(Some(BrokerId(id)))),
            16 => Some(Self::ClientMetrics(name.to_owned())),
            32 => Some(Self::Group(name.to_owned())),
            _ => None,
        }
    }

    /// The protocol's resource type id.
    #[must_use]
    pub fn kind(&self) -> i8 {
        match self {
            Self::Topic(_) => 2,
            Self::Broker(_) => 4,
            Self::ClientMetrics(_) => 16,
            Self::Group(_) => 32,
        }
    }

    /// The protocol's resource name.
    #[must_use]
    pub fn name(&self) -> String {
        match self {
            Self::Topic(name) => name.to_string(),
            Self::Broker(id) => id.map(|id| id.to_string()).unwrap_or_default(),
            Self::ClientMetrics(name) | Self::Group(name) => name.clone(),
        }
    }
}

impl MetadataImage {
    pub(super) fn configure(&mut self, record: ConfigRecord) {
        let Some(resource) = ConfigResource::new(record.resource_type, &record.resource_name) else { return };
        let configs = self.configs.entry(resource.clone()).or_default();
        match record.value {
            Some(value) => {
                configs.insert(record.name, value);
            }
            None => {
                configs.remove(&record.name);
            }
        }
        if configs.is_empty() {
            self.configs.remove(&resource);
        }
    }
}
