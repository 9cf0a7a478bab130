//! AlterPartition: ISR changes that a partition's leader proposes.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_request::PartitionData as Proposed;
use kafka_protocol::messages::alter_partition_response::{PartitionData, TopicData};
use kafka_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, BrokerId as KafkaBrokerId};
use wire::ids::{BrokerEpoch, BrokerId, TopicId};

use super::draft::{ApiError, Draft};
use super::partition::Election;
use crate::image::PartitionImage;

/// Applies the proposed ISRs whose leader, partition and broker epochs are current.
///
/// # Errors
/// When the sender's broker epoch is stale.
pub fn alter_partition(
    draft: &mut Draft<'_>,
    request: AlterPartitionRequest,
) -> Result<AlterPartitionResponse, ApiError> {
    let leader = BrokerId(request.broker_id.0);
    draft.check_epoch(leader, BrokerEpoch(request.broker_epoch))?;
    draft.sessions.inherited_isrs.note_contact(leader);
    let topics = request.topics.into_iter().map(|topic| {
        let topic_id = TopicId(topic.topic_id);
        let partitions = topic.partitions.iter().map(|proposed| {
            let response = PartitionData::default().with_partition_index(proposed.partition_index);
            match alter(draft, leader, topic_id, proposed) {
                Ok(partition) => response
                    .with_leader_id(KafkaBrokerId(partition.leader.unwrap_or(BrokerId::NONE).0))
                    .with_leader_epoch(partition.leader_epoch.0)
                    .with_isr(partition.isr.iter().map(|broker| KafkaBrokerId(broker.0)).collect())
                    .with_leader_recovery_state(partition.recovering.into())
                    .with_partition_epoch(partition.partition_epoch),
                Err(error) => response.with_error_code(error.code()),
            }
        });
        TopicData::default().with_topic_id(topic.topic_id).with_partitions(partitions.collect())
    });
    Ok(AlterPartitionResponse::default().with_topics(topics.collect()))
}

fn alter(
    draft: &mut Draft<'_>,
    leader: BrokerId,
    topic: TopicId,
    proposed: &Proposed,
) -> Result<PartitionImage, ResponseError> {
    let index = proposed.partition_index;
    if draft.image().topic_by_id(topic).is_none() {
        return Err(ResponseError::UnknownTopicId);
    }
    let partition =
        draft.image().partition(topic, index).ok_or(ResponseError::UnknownTopicOrPartition)?.clone();
    let isr = validated_isr(draft, &partition, leader, proposed)?;
    draft.change_partition(topic, index, Election::Needed, |partition| {
        partition.isr = isr;
        partition.recovering = proposed.leader_recovery_state > 0;
    });
    let changed = draft.image().partition(topic, index).ok_or(ResponseError::UnknownTopicOrPartition)?;
    // Return `NEW_LEADER_ELECTED` if the sender is no longer the leader. This happens when the ISR change completes a
    // reassignment that removes the sender's replica.
    if changed.leader == Some(leader) { Ok(changed.clone()) } else { Err(ResponseError::NewLeaderElected) }
}

/// Validates a proposal and returns its ISR.
fn validated_isr(
    draft: &Draft<'_>,
    partition: &PartitionImage,
    leader: BrokerId,
    proposed: &Proposed,
) -> Result<Vec<BrokerId>, ResponseError> {
    if proposed.leader_epoch > partition.leader_epoch.0
        || proposed.partition_epoch > partition.partition_epoch
    {
        return Err(ResponseError::NotController);
    }
    if proposed.leader_epoch < partition.leader_epoch.0 {
        return Err(ResponseError::FencedLeaderEpoch);
    }
    if partition.leader != Some(leader) {
        return Err(ResponseError::InvalidRequest);
    }
    if proposed.partition_epoch < partition.partition_epoch {
        return Err(ResponseError::InvalidUpdateVersion);
    }

    // Request versions up to 2 list the ISR without broker epochs, so use -1 (unknown) as the epoch for those
    // entries.
    let with_epochs =
        proposed.new_isr_with_epochs.iter().map(|state| (BrokerId(state.broker_id.0), state.broker_epoch));
    let plain = proposed.new_isr.iter().map(|broker| (BrokerId(broker.0), -1));
    let isr: Vec<(BrokerId, i64)> = with_epochs.chain(plain).collect();

    let is_replica = |(broker, _): &(BrokerId, i64)| partition.replicas.contains(broker);
    if !isr.iter().all(is_replica) || !isr.iter().any(|(broker, _)| *broker == leader) {
        return Err(ResponseError::InvalidRequest);
    }
    // Detect duplicates in the ISR, which would count twice towards `min.insync.replicas`.
    let distinct =
        partition.replicas.iter().filter(|replica| isr.iter().any(|(broker, _)| broker == *replica));
    let is_valid_state = match proposed.leader_recovery_state {
        0 => true,
        1 => partition.recovering && isr.len() == 1,
        _ => false,
    };
    if distinct.count() != isr.len() || !is_valid_state {
        return Err(ResponseError::InvalidRequest);
    }

    let is_eligible = |(broker, epoch): &(BrokerId, i64)| {
        let registered = draft.image().broker(*broker).map(|broker| broker.epoch.0);
        draft.can_lead(partition, *broker) && (*epoch < 0 || registered == Some(*epoch))
    };
    if !isr.iter().all(is_eligible) {
        return Err(ResponseError::IneligibleReplica);
    }
    Ok(isr.into_iter().map(|(broker, _)| broker).collect())
}
