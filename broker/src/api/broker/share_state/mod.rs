//! The share coordinator's APIs (KIP-932), with which group coordinators and partition leaders persist share
//! state. Only brokers send them.

pub(super) mod delete;
pub(super) mod initialize;
pub(super) mod read;
pub(super) mod summary;
pub(super) mod write;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;
use wire::ids::TopicId;
use wire::records::share_state::SharePartitionKey;

use crate::api::broker::Broker;

fn key(group_id: &StrBytes, topic_id: Uuid, partition: i32) -> SharePartitionKey {
    SharePartitionKey {
        group_id: coordinator::journal::owned_text(group_id),
        topic_id: TopicId(topic_id),
        partition,
    }
}

/// Whether a request has no group id or has a topic without partitions. Kafka returns no results for such a
/// request.
fn is_empty(group_id: &str, mut partition_counts: impl Iterator<Item = usize>) -> bool {
    group_id.is_empty() || partition_counts.any(|count| count == 0)
}

/// Refuses a negative partition or epoch.
fn check_numbers(numbers: &[i32]) -> Result<(), ResponseError> {
    if numbers.iter().all(|number| *number >= 0) { Ok(()) } else { Err(ResponseError::InvalidRequest) }
}

fn check_partition(broker: &Broker, key: &SharePartitionKey) -> Result<(), ResponseError> {
    check_numbers(&[key.partition])?;
    let exists = broker.metadata.borrow().image.partition(key.topic_id, key.partition).is_some();
    if exists { Ok(()) } else { Err(ResponseError::UnknownTopicOrPartition) }
}
