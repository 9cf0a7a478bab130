//! Recovers partitions that exist only in remote storage. Each is recreated as a stray log without local records,
//! which can then be registered as a topic like any other stray log.

use storage::{LogConfig, Placement, ProducerSnapshot, Stray};
use tiered::StoredPartition;
use wire::ids::{TopicId, TopicIdPartition, TopicName, TopicPartition};

use super::{CommandError, Stored, StrayLog};
use crate::api::broker::Broker;

/// Lists the partitions in remote storage that are missing from the metadata and are not recorded as deleted.
pub(super) async fn list(broker: &Broker, only: Option<TopicId>) -> Result<Vec<StrayLog>, CommandError> {
    let Some(tier) = broker.replicas.tier() else { return Ok(Vec::new()) };
    let image = broker.image();
    let mut topics = tier.topics().await?;
    topics.retain(|id| only.is_none_or(|only| only == *id) && image.removals().deleted_topic(*id).is_none());

    let mut found = Vec::new();
    for topic_id in topics {
        let mut partitions = Vec::new();
        for partition in tier.partitions(topic_id).await? {
            if image.partition(topic_id, partition).is_none()
                && let Some(stored) = tier.inspect(topic_id, partition).await?
            {
                partitions.push(describe(topic_id, partition, stored));
            }
        }
        // Only segments have the topic's name, so a partition whose records have all expired takes it from another.
        let name = partitions.iter().map(|it| it.topic.clone()).find(|name| !name.is_empty());
        let Some(name) = name else { continue };
        for mut partition in partitions {
            if partition.topic.is_empty() {
                partition.topic.clone_from(&name);
            }
            found.push(partition);
        }
    }
    Ok(found)
}

fn describe(topic_id: TopicId, partition: i32, stored: StoredPartition) -> StrayLog {
    let end = stored.history.end;
    let offsets = stored.offsets.iter().map(|offsets| (offsets.start.0, offsets.end.0 - 1)).collect();
    StrayLog {
        topic: stored.topic,
        partition,
        topic_id: Some(topic_id.to_string()),
        end: Some((stored.history.epoch_at(end.plus(-1)).0, end.0)),
        has_remote_records: true,
        stored: Some(Stored { offsets, last_epoch: stored.last_epoch.0 }),
        ..StrayLog::default()
    }
}

pub(super) async fn create_stray(
    broker: &Broker,
    topic_id: TopicId,
    name: TopicPartition,
) -> Result<Stray, CommandError> {
    let failed = |cause: &dyn std::fmt::Display| CommandError::Create(name.clone(), cause.to_string());
    // Validate the name: it comes from the store or an operator, and becomes a directory name.
    if !TopicName::is_valid(name.topic.as_str()) {
        return Err(failed(&"that is no valid topic name"));
    }
    let tier = broker.replicas.tier().ok_or_else(|| failed(&"remote.log.storage.system.enable is off"))?;
    let stored = tier.inspect(topic_id, name.partition).await?;
    let stored = stored.ok_or_else(|| failed(&"remote storage has no segment of it"))?;
    let logs = &broker.logs;
    let is_assigned = broker
        .image()
        .topic(name.topic.as_str())
        .is_some_and(|it| it.partitions.contains_key(&name.partition));
    if is_assigned || logs.contains(&name) {
        return Err(failed(&"a partition of that name exists"));
    }

    let id = TopicIdPartition { topic_id, topic_partition: name.clone() };
    let config = LogConfig { retention_ms: None, retention_bytes: None, ..LogConfig::default() };
    let log = logs.create(&id, Placement::Any, config).await.map_err(|error| failed(&error))?;
    // Start with empty producer state. A cluster that has lost its metadata hands out the same producer ids again, so
    // the old state would make the log check new producers against their predecessors' epochs and sequences.
    if let Err(error) = log.continue_after(stored.history, ProducerSnapshot::empty()).await {
        // Delete the log that was just created, and ignore any error: the log is empty, and would only show up as a
        // stray log at the next start.
        let _ = logs.delete(&name).await;
        return Err(failed(&error));
    }
    logs.mark_stray(&name).await.map_err(|error| failed(&error))?;
    let created = logs.strays(|stray| stray.topic_id == Some(topic_id) && stray.partition == name).pop();
    created.ok_or_else(|| failed(&"it was removed meanwhile"))
}
