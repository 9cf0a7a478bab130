//! TxnOffsetCommit: commits a group's offsets as part of a transaction.

use std::collections::BTreeSet;
use std::sync::Arc;

use coordinator::group::Commit;
use coordinator::journal::{Producer, Reply};
use kafka_protocol::ResponseError;
use wire::messages::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

use crate::api::broker::Broker;
use crate::api::broker::group::{Committing, GivenOffset, await_write, topic_name};
use crate::coordinators::VerificationRequest;
use crate::network::RequestContext;

/// The first version with the error TRANSACTION_ABORTABLE.
const ABORTABLE: i16 = 4;
/// The first version in which the broker adds the group's `__consumer_offsets` partition to the transaction, so the
/// producer need not send `AddOffsetsToTxn`.
const ADDS_ITSELF: i16 = 5;
/// The first version with topic ids.
const BY_ID: i16 = 6;

pub(in crate::api::broker) async fn handle(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let mut committing = Committing::new(broker, -1);
    for topic in request.topics {
        let offset = |partition: TxnOffsetCommitRequestPartition| GivenOffset {
            partition: partition.partition_index,
            offset: partition.committed_offset,
            leader_epoch: partition.committed_leader_epoch,
            metadata: partition.committed_metadata,
        };
        let by_name = context.api_version < BY_ID;
        let name = if by_name { Some(topic.name.clone()) } else { topic_name(broker, topic.topic_id) };
        committing.add((topic.name, topic.topic_id), name.as_ref(), topic.partitions.into_iter().map(offset));
    }
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let commit = Commit {
        group_id: request.group_id,
        member_id: request.member_id,
        instance_id: request.group_instance_id,
        generation: request.generation_id_or_member_epoch,
        producer: Some(producer),
        offsets: committing.take_offsets(),
    };
    let verification = VerificationRequest {
        transactional_id: request.transactional_id,
        producer,
        adds_itself: context.api_version >= ADDS_ITSELF,
    };
    let committed = commit_as(broker, &verification, commit, context.api_version).await;
    let topics = committing.responses(committed).map(|((name, topic_id), partitions)| {
        let partition =
            |(partition_index, error_code)| TxnOffsetCommitResponsePartition { partition_index, error_code };
        TxnOffsetCommitResponseTopic {
            name,
            topic_id,
            partitions: partitions.into_iter().map(partition).collect(),
        }
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..TxnOffsetCommitResponse::default() }
}

async fn commit_as(
    broker: &Broker,
    verification: &VerificationRequest,
    commit: Commit,
    version: i16,
) -> Result<(), ResponseError> {
    let group_id = commit.group_id.clone();
    if group_id.is_empty() {
        return Err(ResponseError::InvalidGroupId);
    }
    // Return early if there is no offset to write, so that the group's `__consumer_offsets` partition is not added to
    // the transaction.
    if commit.offsets.is_empty() {
        return Ok(());
    }
    let partition =
        broker.coordinators.partition_of_group(&group_id).ok_or(ResponseError::CoordinatorNotAvailable)?;
    let topics: BTreeSet<_> = commit.offsets.iter().map(|(partition, _)| partition.topic.clone()).collect();
    let premises = || {
        let image = broker.image();
        let topic_ids: Vec<_> =
            topics.iter().map(|name| image.topic(name.as_str()).map(|it| it.id)).collect();
        (broker.coordinators.leadership(&partition), topic_ids)
    };
    let before = premises();
    let admission =
        broker.coordinators.admit(verification, vec![partition.clone()]).await.into_values().next();
    let pass = match admission {
        // The producer's previous transaction is still completing, so return a retriable error.
        Some(Err(ResponseError::ConcurrentTransactions)) => {
            return Err(ResponseError::CoordinatorLoadInProgress);
        }
        Some(Err(ResponseError::TransactionAbortable)) if version < ABORTABLE => {
            return Err(ResponseError::InvalidTxnState);
        }
        Some(Err(ResponseError::ProducerFenced)) => return Err(ResponseError::InvalidProducerEpoch),
        Some(Err(error)) => return Err(error),
        Some(Ok(pass)) => Some(pass),
        None => None,
    };
    let step = |groups: &mut coordinator::group::Groups, reply: Reply<_>, now| {
        // Another leader may have written the transaction's marker since the verification began, or a topic may have been
        // created again under its name.
        if premises() != before {
            return reply.send(Err(ResponseError::NotCoordinator));
        }
        groups.commit_with_version(commit, version, reply, now);
        // Allow the transaction marker to be written, now that the offset commit is queued ahead of it.
        drop(pass);
    };
    await_write(broker, broker.coordinators.ask_groups(&group_id, step)).await?
}
