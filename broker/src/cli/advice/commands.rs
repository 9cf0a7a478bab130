//! The description and the bash command of each remedy.

use serde_json::json;
use wire::ids::BrokerId;

use crate::cli::log_dirs::{bytes, quote};
use crate::pressure::advice::{Action, Remedy, Risk, Target};

pub(super) fn description(remedy: &Remedy) -> String {
    let topic = &remedy.topic;
    match &remedy.action {
        Action::Move { partition, target, .. } => {
            format!(
                "Move {topic}-{partition} to {} of broker {}.",
                quote(&target.path.to_string_lossy()),
                target.broker
            )
        }
        Action::CancelMove { partition, .. } => {
            format!("Cancel the move of {topic}-{partition} into this directory. Its present replicas stay.")
        }
        Action::ReleaseHold => {
            "End `plimsoll hold`, which keeps this directory saturated even when it has space.".to_owned()
        }
        Action::DropDamaged { partition, offsets } => {
            let ranges: Vec<_> = offsets.iter().map(|(first, last)| format!("{first} to {last}")).collect();
            format!(
                "Give up the damaged offsets {} of {topic}-{partition}, so that it is compacted.",
                ranges.join(", ")
            )
        }
        Action::DeleteStray(_) => {
            format!("Delete a stray log of {topic}. It may be the only copy of its records.")
        }
        Action::Tier => format!("Move the records of {topic} to remote storage, where they stay readable."),
        Action::Compact { .. } => format!("Compact {topic} now. The last record of each key stays."),
        Action::DeleteRecords(_) if remedy.risk == Risk::ConsumedRecords => {
            format!("Delete records of {topic} that all of its groups have read.")
        }
        Action::DeleteRecords(_) => format!("Empty the partitions of {topic} that are in this directory."),
        Action::ConfirmRemoval { partition } => {
            format!("Release the removed segments of {topic}-{partition}, which can then not be restored.")
        }
        Action::Retain { bytes: kept, is_only_compacted: false } => {
            format!("Limit each partition of {topic} to about {}, on every broker.", bytes(*kept))
        }
        Action::Retain { bytes: kept, is_only_compacted: true } => format!(
            "Let retention limit each partition of {topic} to about {}. Keys without a newer record disappear.",
            bytes(*kept)
        ),
        Action::DeleteTopic => format!("Delete {topic}, on every broker."),
    }
}

/// `address` is quoted, and may have options after it.
pub(super) fn command(remedy: &Remedy, address: &str) -> String {
    let topic = remedy.topic.as_str();
    let configure = |configs: &str| {
        let (topic, configs) = (quote(topic), quote(configs));
        format!(
            "kafka-configs --bootstrap-server {address} --alter --entity-type topics --entity-name={topic} --add-config {configs}"
        )
    };
    match &remedy.action {
        Action::Move { partition, target, replicas } => {
            let plan = reassignment(topic, *partition, target, replicas);
            format!(
                "kafka-reassign-partitions --bootstrap-server {address} --execute --additional --reassignment-json-file {plan}"
            )
        }
        Action::CancelMove { partition, target, replicas } => {
            let plan = reassignment(topic, *partition, target, replicas);
            format!(
                "kafka-reassign-partitions --bootstrap-server {address} --cancel --preserve-throttles --reassignment-json-file {plan}"
            )
        }
        Action::ReleaseHold => format!("plimsoll hold --broker {address} --release"),
        Action::DropDamaged { partition, .. } => {
            format!(
                "plimsoll log-dirs --broker {address} --drop-damaged={}",
                quote(&format!("{topic}-{partition}"))
            )
        }
        Action::DeleteStray(path) => {
            format!("plimsoll log-dirs --broker {address} --delete-stray={}", quote(&path.to_string_lossy()))
        }
        Action::Tier => configure("remote.storage.enable=true,local.retention.bytes=0"),
        Action::Compact { has_lag: false } => configure("min.cleanable.dirty.ratio=0"),
        Action::Compact { has_lag: true } => configure("min.cleanable.dirty.ratio=0,min.compaction.lag.ms=0"),
        Action::DeleteRecords(offsets) => {
            let entry = |(partition, offset): &(i32, i64)| json!({"topic": topic, "partition": partition, "offset": offset});
            format!(
                "kafka-delete-records --bootstrap-server {address} --offset-json-file {}",
                file(offsets.iter().map(entry))
            )
        }
        Action::ConfirmRemoval { partition } => {
            format!(
                "plimsoll log-dirs --broker {address} --confirm-removal={}",
                quote(&format!("{topic}-{partition}"))
            )
        }
        Action::Retain { bytes, is_only_compacted: false } => configure(&format!("retention.bytes={bytes}")),
        // The default retention.ms would begin to apply as well.
        Action::Retain { bytes, is_only_compacted: true } => {
            configure(&format!("cleanup.policy=[compact,delete],retention.ms=-1,retention.bytes={bytes}"))
        }
        // The tool takes a regular expression, in which a dot would match other topics.
        Action::DeleteTopic => {
            format!(
                "kafka-topics --bootstrap-server {address} --delete --topic={}",
                quote(&topic.replace('.', "[.]"))
            )
        }
    }
}

/// The file for `kafka-reassign-partitions` that puts one replica into the `target` directory.
fn reassignment(topic: &str, partition: i32, target: &Target, replicas: &[BrokerId]) -> String {
    let directory = |id| if id == target.broker { target.path.to_string_lossy() } else { "any".into() };
    let log_dirs: Vec<_> = replicas.iter().copied().map(directory).collect();
    let replicas: Vec<_> = replicas.iter().map(|id| id.0).collect();
    file([json!({"topic": topic, "partition": partition, "replicas": replicas, "log_dirs": log_dirs})])
}

/// A process substitution that supplies the JSON file of one of Kafka's tools.
fn file(partitions: impl IntoIterator<Item = serde_json::Value>) -> String {
    let content = json!({"version": 1, "partitions": Vec::from_iter(partitions)});
    format!("<(printf %s {})", quote(&content.to_string()))
}
