//! The requests by which group coordinators and partition leaders have kept what share groups have read: the
//! share coordinator's part of KIP-932. Only brokers send them.

pub(super) mod delete;
pub(super) mod initialize;
pub(super) mod read;
pub(super) mod summary;
pub(super) mod write;

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;
use wire::ids::TopicId;
use wire::records::share_state::SharePartitionKey;

fn key(group_id: &StrBytes, topic_id: Uuid, partition: i32) -> SharePartitionKey {
    SharePartitionKey {
        group_id: coordinator::journal::owned_text(group_id),
        topic_id: TopicId(topic_id),
        partition,
    }
}
