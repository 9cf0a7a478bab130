//! TxnOffsetCommit: a producer commits what its group has read, if its transaction commits.

use std::sync::Arc;

use coordinator::group::Commit;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestPartition;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use wire::ids::{LeaderEpoch, Offset, TopicName};

use super::producer;
use crate::api::broker::Broker;
use crate::api::broker::group::{Committing, GivenOffset};
use crate::coordinators::VerificationRequest;
use crate::network::RequestContext;

/// Since this version the producer leaves it to the brokers to tell its coordinator of the group.
const ADDS_ITSELF: i16 = 5;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let mut committing = Committing::new(broker, -1);
    for topic in request.topics {
        let offset = |partition: TxnOffsetCommitRequestPartition| GivenOffset {
            partition: partition.partition_index,
            offset: Offset(partition.committed_offset),
            leader_epoch: LeaderEpoch(partition.committed_leader_epoch),
            metadata: partition.committed_metadata,
        };
        let name = TopicName::from(topic.name.as_str());
        committing.add(topic.name, Some(&name), topic.partitions.into_iter().map(offset));
    }
    let commit = Commit {
        group_id: request.group_id.0,
        member_id: request.member_id,
        instance_id: request.group_instance_id,
        generation: request.generation_id,
        producer: Some(producer(request.producer_id, request.producer_epoch)),
        offsets: committing.take_offsets(),
    };
    let verification = VerificationRequest {
        transactional_id: request.transactional_id.0,
        producer: producer(request.producer_id, request.producer_epoch),
        adds_itself: context.api_version >= ADDS_ITSELF,
    };
    let committed = commit_as(broker, &verification, commit).await;
    let topics = committing.responses(committed).map(|(name, partitions)| {
        let partitions = partitions.into_iter().map(|(index, error_code)| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(error_code)
        });
        TxnOffsetCommitResponseTopic::default().with_name(name).with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

async fn commit_as(
    broker: &Broker,
    verification: &VerificationRequest,
    commit: Commit,
) -> Result<(), ResponseError> {
    let group_id = commit.group_id.clone();
    let partition =
        broker.coordinators.partition_of_group(&group_id).ok_or(ResponseError::CoordinatorNotAvailable)?;
    let admission = broker.coordinators.admit(verification, vec![partition]).await.into_values().next();
    let pass = match admission {
        // The end of the producer's last transaction is on its way still.
        Some(Err(ResponseError::ConcurrentTransactions)) => {
            return Err(ResponseError::CoordinatorLoadInProgress);
        }
        Some(Err(error)) => return Err(error),
        Some(Ok(pass)) => Some(pass),
        None => None,
    };
    let step = |groups: &mut coordinator::group::Groups, reply, now| {
        groups.commit(commit, reply, now);
        // The commit has its place before the transaction's end.
        drop(pass);
    };
    broker.coordinators.ask_groups(&group_id, step).await?
}
