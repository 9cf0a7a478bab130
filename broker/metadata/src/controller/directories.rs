//! AssignReplicasToDirs: brokers report the log directory of each replica (KIP-858).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::assign_replicas_to_dirs_response::{DirectoryData, PartitionData, TopicData};
use kafka_protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use wire::ids::{BrokerEpoch, BrokerId, DirectoryId, TopicId};

use super::draft::{ApiError, Draft};
use super::eligibility::Loss;
use super::found_epoch::FoundEpoch;
use super::log_history::LogHistory;
use super::log_report::LogReport;
use super::partition::Election;

/// Records the directories of a broker's replicas. A replica in an offline directory leaves the ISR.
///
/// # Errors
/// When the broker epoch is stale, or the log report is malformed.
pub fn assign_replicas(
    draft: &mut Draft<'_>,
    request: AssignReplicasToDirsRequest,
) -> Result<AssignReplicasToDirsResponse, ApiError> {
    let broker = BrokerId(request.broker_id.0);
    draft.check_epoch(broker, BrokerEpoch(request.broker_epoch))?;
    let malformed =
        |error| ApiError::new(ResponseError::InvalidRequest, format!("malformed log report: {error}"));
    for found in FoundEpoch::read(&request).map_err(malformed)? {
        found.move_past(draft, broker);
    }
    if let Some(reports) = LogReport::read(&request).map_err(malformed)? {
        draft.apply_log_reports(broker, reports, LogHistory::read(&request).map_err(malformed)?);
    }
    let directories = request.directories.into_iter().map(|directory| {
        let id = DirectoryId(directory.id);
        let topics = directory.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                let assigned = assign(draft, broker, TopicId(topic.topic_id), index, id);
                let error_code = assigned.map_or_else(|error| error.code(), |()| 0);
                PartitionData::default().with_partition_index(index).with_error_code(error_code)
            });
            TopicData::default().with_topic_id(topic.topic_id).with_partitions(partitions.collect())
        });
        DirectoryData::default().with_id(directory.id).with_topics(topics.collect())
    });
    Ok(AssignReplicasToDirsResponse::default().with_directories(directories.collect()))
}

fn assign(
    draft: &mut Draft<'_>,
    broker: BrokerId,
    topic: TopicId,
    index: i32,
    directory: DirectoryId,
) -> Result<(), ResponseError> {
    if draft.image().topic_by_id(topic).is_none() {
        return Err(ResponseError::UnknownTopicId);
    }
    let partition = draft.image().partition(topic, index).ok_or(ResponseError::UnknownTopicOrPartition)?;
    if !partition.replicas.contains(&broker) {
        return Err(ResponseError::NotLeaderOrFollower);
    }

    let is_registered = |id| draft.image().broker(broker).is_some_and(|broker| broker.has_directory(id));
    let works = is_registered(directory);
    // Apache Kafka's brokers and older releases do not report missing logs, so infer that the disk was replaced: the
    // replica is in neither the ISR nor the ELR, it appears in a new directory, and its previous directory is no
    // longer registered. Treat the replica as empty, so that it is not elected as the last known leader.
    let is_replaced = works
        && !draft.reports_logs(broker)
        && !partition.isr.contains(&broker)
        && !partition.eligible.contains(&broker)
        && partition.directory_of(broker).is_some_and(|id| id != DirectoryId::LOST && !is_registered(id));
    let loss = is_replaced.then_some(Loss::Everything(broker));

    draft.change_partition_with_loss(topic, index, Election::Needed, loss, |partition| {
        partition.set_directory(broker, directory);
        if !works {
            partition.isr.retain(|replica| *replica != broker);
        }
    });
    Ok(())
}

impl Draft<'_> {
    /// The directory for a new replica, if the broker has only one. A broker with several chooses one and
    /// reports it later.
    pub(super) fn only_directory(&self, broker: BrokerId) -> DirectoryId {
        match self.image().broker(broker).map(|broker| broker.directories.as_slice()) {
            Some([directory]) => *directory,
            _ => DirectoryId::UNASSIGNED,
        }
    }
}
