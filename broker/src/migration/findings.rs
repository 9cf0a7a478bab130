//! Finds the metadata that the target of a migration, Kafka or Plimsoll, cannot use or treats differently.

use std::fmt;

use metadata::image::ConfigResource;
use metadata::quorum::migration::Handover;
use metadata::{METADATA_VERSION, MetadataImage, SUPPORTED_FEATURES};
use wire::ids::DirectoryId;
use wire::records::metadata::{ConfigRecord, FeatureLevelRecord, PartitionChangeRecord};

use super::MoveError;
use crate::config::{TopicKey, broker_key, is_tiered, listener_key};

/// A Plimsoll-only topic config that is removed on export, because Kafka rejects every config change to a topic that
/// has an unknown key.
const OWN_TOPIC_KEY: &str = "disk.pressure.retention.ms";
/// The highest `metadata.version` of each Kafka release.
const RELEASES: [(i16, &str); 6] =
    [(21, "3.9"), (25, "4.0"), (27, "4.1"), (29, "4.2"), (30, "4.3"), (33, "4.4")];

/// Something that blocks a migration, or behaves differently after it.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub(crate) struct Finding {
    /// The key, topic or feature.
    pub(crate) subject: String,
    pub(crate) blocks: bool,
    pub(crate) message: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.message.starts_with(&self.subject) {
            write!(f, "{}: ", self.subject)?;
        }
        f.write_str(&self.message)
    }
}

impl Finding {
    pub(crate) fn blocker(subject: impl ToString, message: impl ToString) -> Self {
        Self { subject: subject.to_string(), blocks: true, message: message.to_string() }
    }

    pub(crate) fn note(subject: impl ToString, message: impl ToString) -> Self {
        Self { blocks: false, ..Self::blocker(subject, message) }
    }

    pub(crate) fn refuse_blockers(findings: &[Self]) -> Result<(), MoveError> {
        let blockers: Vec<_> = findings.iter().filter(|it| it.blocks).map(ToString::to_string).collect();
        if blockers.is_empty() { Ok(()) } else { Err(MoveError::Blocked(blockers.join("; "))) }
    }

    /// The topics of a Plimsoll cluster whose records Kafka could not read.
    fn of_remote_records(image: &MetadataImage) -> impl Iterator<Item = Self> {
        let message = "it uses tiered storage, and Kafka cannot read Plimsoll's remote segments. Copy its records to \
                       a local topic, then delete it or turn off remote.storage.enable";
        let tiered = image.topics().filter(|topic| is_tiered(image, &topic.name));
        tiered.map(move |topic| Self::blocker(format!("topic {}", topic.name), message))
    }

    /// Lists the features and configs in an Apache Kafka cluster's metadata that Plimsoll rejects or treats
    /// differently.
    pub(crate) fn in_kafka_metadata(image: &MetadataImage) -> Vec<Self> {
        let features = image.features().filter_map(|(name, level)| feature(name, level));
        let configs = image.configured().flat_map(|resource| {
            image.configs(resource).filter_map(move |(key, value)| config(resource, key, value))
        });
        features.chain(configs).collect()
    }
}

fn lowest_metadata_version() -> i16 {
    let own = SUPPORTED_FEATURES.iter().find(|(name, _)| *name == METADATA_VERSION);
    own.map_or(0, |(_, levels)| *levels.start())
}

fn feature(name: &str, level: i16) -> Option<Finding> {
    let Some((_, levels)) = SUPPORTED_FEATURES.iter().find(|(known, _)| *known == name) else {
        return Some(Finding::blocker(name, "Plimsoll does not have this feature"));
    };
    let lowest = *levels.start();
    let highest = *levels.end();
    if level > highest {
        return Some(Finding::blocker(
            name,
            format!("the level is {level}, and Plimsoll supports up to {highest}"),
        ));
    }
    let message = format!(
        "the level is {level}. An import raises it to {lowest}, after which Kafka before 3.9 cannot run the cluster. \
         To replace brokers first, run `kafka-features upgrade --metadata 3.9`"
    );
    (level < lowest).then(|| Finding::note(name, message))
}

fn config(resource: &ConfigResource, key: &str, value: &str) -> Option<Finding> {
    let name = resource.name();
    match resource {
        ConfigResource::Topic(_)
            if key == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true") =>
        {
            Some(Finding::blocker(
                format!("topic {name}"),
                "it uses tiered storage, and Plimsoll cannot read Kafka's remote segments",
            ))
        }
        ConfigResource::Topic(_) if TopicKey::find(key).is_none() => {
            Some(Finding::note(format!("topic {name}"), format!("{key} has no effect")))
        }
        ConfigResource::Broker(id) if broker_key(key).is_none() && listener_key(key).is_none() => {
            let subject = id.map_or_else(|| "all brokers".to_owned(), |id| format!("broker {id}"));
            Some(Finding::note(subject, format!("the dynamic config {key} has no effect")))
        }
        _ => None,
    }
}

/// Adapts Kafka's metadata to Plimsoll.
pub(crate) fn prepare_import(handover: &mut Handover) -> Vec<Finding> {
    let findings = Finding::in_kafka_metadata(handover.image());
    let feature_level = lowest_metadata_version();
    if handover.image().feature(METADATA_VERSION) < feature_level {
        handover.apply(FeatureLevelRecord { name: METADATA_VERSION.to_owned(), feature_level }.into());
    }
    findings
}

/// Adapts Plimsoll's metadata to Kafka.
pub(crate) fn prepare_export(handover: &mut Handover) -> Vec<Finding> {
    let image = handover.image().clone();
    unassign_reserves(&image, handover);
    let topics = image.configured().filter(|it| matches!(it, ConfigResource::Topic(_)));
    let remove = |resource: &ConfigResource| {
        let resource_type = resource.kind();
        let resource_name = resource.name();
        let finding = Finding::note(
            format!("topic {resource_name}"),
            format!("Kafka has no {OWN_TOPIC_KEY}, so it is removed"),
        );
        handover.apply(
            ConfigRecord { resource_type, resource_name, name: OWN_TOPIC_KEY.to_owned(), value: None }.into(),
        );
        finding
    };
    let removed = topics.filter(|topic| image.config(topic, OWN_TOPIC_KEY).is_some()).map(remove);
    Finding::of_remote_records(&image).chain(removed).collect()
}

/// Unassigns replicas from reserve ids, the extra directory ids that Plimsoll registers for full disks. Kafka never
/// registers these ids, so the replicas would stay offline. Kafka brokers assign directories to the unassigned
/// replicas at start-up.
fn unassign_reserves(image: &MetadataImage, handover: &mut Handover) {
    for topic in image.topics() {
        for (index, partition) in &topic.partitions {
            if partition.directories.iter().any(|id| id.is_reserve()) {
                let usable = |id: &DirectoryId| if id.is_reserve() { DirectoryId::UNASSIGNED } else { *id };
                let change = PartitionChangeRecord {
                    topic_id: topic.id,
                    partition_id: *index,
                    directories: Some(partition.directories.iter().map(usable).collect()),
                    ..PartitionChangeRecord::default()
                };
                handover.apply(change.into());
            }
        }
    }
}

/// The oldest release of Kafka that runs with this metadata.
pub(crate) fn oldest_kafka(image: &MetadataImage) -> &'static str {
    let level = image.feature(METADATA_VERSION);
    RELEASES.iter().find(|(highest, _)| level <= *highest).map_or("4.4", |(_, release)| release)
}
