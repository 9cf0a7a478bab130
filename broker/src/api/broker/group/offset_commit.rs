//! OffsetCommit: stores a group's offsets.

use std::sync::Arc;

use coordinator::group::{Commit, Groups};
use kafka_protocol::messages::OffsetCommitResponse;
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::protocol::StrBytes;
use wire::messages::{OffsetCommitRequest, OffsetCommitRequestPartition};

use super::{Committing, GivenOffset, await_write, topic_name};
use crate::api::broker::Broker;
use crate::network::RequestContext;

/// The first version with topic ids.
const BY_ID: i16 = 10;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let mut committing = Committing::new(broker, request.retention_time_ms);
    for topic in request.topics {
        let offset = |partition: OffsetCommitRequestPartition| GivenOffset {
            partition: partition.partition_index,
            offset: partition.committed_offset,
            leader_epoch: partition.committed_leader_epoch,
            metadata: partition.committed_metadata,
        };
        let name =
            if context.api_version < BY_ID { Some(topic.name) } else { topic_name(broker, topic.topic_id) };
        committing.add(
            (name.clone().unwrap_or_default(), topic.topic_id),
            name.as_ref(),
            topic.partitions.into_iter().map(offset),
        );
    }
    let commit = Commit {
        group_id: request.group_id,
        member_id: request.member_id,
        instance_id: request.group_instance_id,
        generation: request.generation_id_or_member_epoch,
        producer: None,
        offsets: committing.take_offsets(),
    };
    let group_id = commit.group_id.clone();
    let step =
        |groups: &mut Groups, reply, now| groups.commit_with_version(commit, context.api_version, reply, now);
    let committed = await_write(broker, broker.coordinators.ask_groups(&group_id, step)).await.flatten();
    let topics = committing.responses(committed).map(|((name, id), partitions)| {
        let partitions = partitions.into_iter().map(|(index, error_code)| {
            OffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(error_code)
        });
        OffsetCommitResponseTopic::default()
            .with_name(StrBytes::from_string(name.to_string()).into())
            .with_topic_id(id.0)
            .with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}
