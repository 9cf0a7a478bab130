//! ElectLeaders, and periodic preferred leader election.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName as KafkaTopicName};
use kafka_protocol::protocol::StrBytes;

use super::draft::{ApiError, Draft};
use super::partition::Election;
use crate::hold::Movement;
use crate::image::PartitionImage;

/// Holds preferred or unclean elections. A null partition list means all partitions, and the response then
/// omits those that need no election.
pub fn elect_leaders(draft: &mut Draft<'_>, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let election = match request.election_type {
        0 => Election::Preferred,
        1 => Election::Unclean,
        _ => return invalid(request),
    };
    let results = match request.topic_partitions {
        Some(topics) => topics
            .into_iter()
            .map(|topic| result(draft, topic.topic, &topic.partitions, election, true))
            .collect(),
        None => {
            let topics = draft.image().topics().map(|topic| {
                let name = KafkaTopicName(StrBytes::from_string(topic.name.to_string()));
                (name, topic.partitions.keys().copied().collect::<Vec<_>>())
            });
            let topics: Vec<_> = topics.collect();
            let results = topics
                .into_iter()
                .map(|(name, partitions)| result(draft, name, &partitions, election, false));
            results.collect()
        }
    };
    ElectLeadersResponse::default().with_replica_election_results(results)
}

fn invalid(request: ElectLeadersRequest) -> ElectLeadersResponse {
    let code = ResponseError::InvalidRequest.code();
    let topics = request.topic_partitions.into_iter().flatten().map(|topic| {
        let refused = |index| PartitionResult::default().with_partition_id(index).with_error_code(code);
        ReplicaElectionResult::default()
            .with_topic(topic.topic)
            .with_partition_result(topic.partitions.into_iter().map(refused).collect())
    });
    ElectLeadersResponse::default().with_error_code(code).with_replica_election_results(topics.collect())
}

fn result(
    draft: &mut Draft<'_>,
    topic: KafkaTopicName,
    partitions: &[i32],
    election: Election,
    was_named: bool,
) -> ReplicaElectionResult {
    let results = partitions.iter().filter_map(|index| {
        let result = PartitionResult::default().with_partition_id(*index);
        match elect(draft, &topic, *index, election) {
            Ok(()) => Some(result),
            Err(refusal) if refusal.error == ResponseError::ElectionNotNeeded && !was_named => None,
            Err(refusal) => {
                Some(result.with_error_code(refusal.error.code()).with_error_message(refusal.text()))
            }
        }
    });
    let results = results.collect();
    ReplicaElectionResult::default().with_topic(topic).with_partition_result(results)
}

fn elect(draft: &mut Draft<'_>, topic: &str, index: i32, election: Election) -> Result<(), ApiError> {
    let found =
        draft.image().topic(topic).and_then(|topic| Some((topic.id, topic.partitions.get(&index)?.clone())));
    let (id, partition) = found.ok_or_else(|| {
        ApiError::new(
            ResponseError::UnknownTopicOrPartition,
            format!("there is no partition {topic}-{index}"),
        )
    })?;

    let is_settled = match election {
        Election::Preferred => {
            partition.leader.is_some() && partition.leader == partition.replicas.first().copied()
        }
        Election::Needed | Election::Unclean => partition.leader.is_some(),
    };
    if is_settled {
        return Err(ApiError::new(
            ResponseError::ElectionNotNeeded,
            "no election is needed for the partition",
        ));
    }

    draft.change_partition(id, index, election, |_| {});
    let leader = draft.image().partition(id, index).and_then(|partition| partition.leader);
    match election {
        Election::Preferred if leader != partition.replicas.first().copied() => Err(ApiError::new(
            ResponseError::PreferredLeaderNotAvailable,
            "the preferred replica is not active and in sync",
        )),
        Election::Unclean if leader.is_none() => {
            Err(ApiError::new(ResponseError::EligibleLeadersNotAvailable, "no replica is alive"))
        }
        _ => Ok(()),
    }
}

impl Draft<'_> {
    /// Moves leadership back to the preferred replicas that are in the ISR.
    pub fn balance_leaders(&mut self) {
        if self.is_held(Movement::Balancing) {
            return;
        }
        let needs_election = |partition: &PartitionImage| {
            let preferred = partition.replicas.first();
            partition.leader.as_ref() != preferred
                && preferred.is_some_and(|broker| partition.isr.contains(broker))
        };
        for (topic, index) in self.partitions_where(needs_election) {
            self.change_partition(topic, index, Election::Preferred, |_| {});
        }
    }
}
