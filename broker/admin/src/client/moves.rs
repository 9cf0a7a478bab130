//! Moves of replicas between brokers and directories, and leader elections.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
};
use wire::ids::{BrokerId, TopicPartition};

use super::{Admin, Error, Peer, Results, Route, broker_ids, by_topic, check, text, topic_name};

/// A reassignment in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reassignment {
    /// Both the old and the new replicas.
    pub replicas: Vec<BrokerId>,
    /// The replicas that are being copied.
    pub adding: Vec<BrokerId>,
    /// The replicas to remove once the new replicas are in sync.
    pub removing: Vec<BrokerId>,
}

impl Reassignment {
    /// The replicas after the reassignment has completed.
    #[must_use]
    pub fn target(&self) -> Vec<BrokerId> {
        self.replicas.iter().copied().filter(|broker| !self.removing.contains(broker)).collect()
    }
}

/// The kind of a leader election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Election {
    /// Elects the first replica, if it is in sync.
    Preferred = 0,
    /// Elects any running replica of a partition without a leader. Records that it lacks are lost.
    Unclean = 1,
}

impl Admin {
    /// The reassignments in progress.
    ///
    /// # Errors
    /// If no controller responds in time, or it refuses.
    pub async fn reassignments(&self) -> Result<BTreeMap<TopicPartition, Reassignment>, Error> {
        let request = ListPartitionReassignmentsRequest::default()
            .with_topics(None)
            .with_timeout_ms(self.broker_timeout_ms());
        self.call(Route::Any, request, |response| {
            check(response.error_code, response.error_message.as_deref())?;
            let mut found = BTreeMap::new();
            for topic in &response.topics {
                for partition in &topic.partitions {
                    let reassignment = Reassignment {
                        replicas: broker_ids(&partition.replicas),
                        adding: broker_ids(&partition.adding_replicas),
                        removing: broker_ids(&partition.removing_replicas),
                    };
                    found
                        .insert(TopicPartition::new(&*topic.name.0, partition.partition_index), reassignment);
                }
            }
            Ok(found)
        })
        .await
    }

    /// Starts to move each partition to its target replicas. A target of `None` cancels its reassignment.
    pub async fn reassign(
        &self,
        targets: &BTreeMap<TopicPartition, Option<Vec<BrokerId>>>,
    ) -> Results<TopicPartition, ()> {
        let entry = |name: &TopicPartition| {
            let target = targets.get(name).and_then(Option::as_ref);
            ReassignablePartition::default()
                .with_partition_index(name.partition)
                .with_replicas(target.map(|brokers| brokers.iter().map(|id| id.0.into()).collect()))
        };
        let send = async |peer: &Peer, partitions: &[TopicPartition]| {
            let topics = by_topic(partitions, entry).map(|(name, partitions)| {
                ReassignableTopic::default().with_name(topic_name(name)).with_partitions(partitions)
            });
            let request = AlterPartitionReassignmentsRequest::default()
                .with_timeout_ms(self.broker_timeout_ms())
                .with_topics(topics.collect());
            let response = peer.call(request).await?;
            check(response.error_code, response.error_message.as_deref())?;

            let results = response.responses.iter().flat_map(|topic| {
                topic.partitions.iter().map(|result| {
                    let name = TopicPartition::new(&*topic.name.0, result.partition_index);
                    (name, check(result.error_code, result.error_message.as_deref()))
                })
            });
            Ok(results.collect())
        };
        self.call_each(targets.keys().cloned(), |_| Route::Any, send).await
    }

    /// Moves replicas of `broker` into the given directories. Naming a replica's current directory cancels its move.
    ///
    /// The result is `false` for a partition of which the broker has no replica yet. If a reassignment adds the
    /// replica before the broker restarts, it is created in the requested directory.
    pub async fn move_to_directories(
        &self,
        broker: BrokerId,
        directories: &BTreeMap<TopicPartition, String>,
    ) -> Results<TopicPartition, bool> {
        let send = async |peer: &Peer, partitions: &[TopicPartition]| {
            let mut by_path = BTreeMap::<&str, Vec<&TopicPartition>>::new();
            for (name, path) in partitions.iter().filter_map(|name| directories.get_key_value(name)) {
                by_path.entry(path).or_default().push(name);
            }
            let dirs = by_path.into_iter().map(|(path, partitions)| {
                let topics = by_topic(partitions, |name| name.partition).map(|(name, indexes)| {
                    AlterReplicaLogDirTopic::default().with_name(topic_name(name)).with_partitions(indexes)
                });
                AlterReplicaLogDir::default().with_path(text(path)).with_topics(topics.collect())
            });
            let response = peer.call(AlterReplicaLogDirsRequest::default().with_dirs(dirs.collect())).await?;

            let results = response.results.iter().flat_map(|topic| {
                topic.partitions.iter().map(|result| {
                    let name = TopicPartition::new(&*topic.topic_name.0, result.partition_index);
                    (name, unless(ResponseError::ReplicaNotAvailable, check(result.error_code, None)))
                })
            });
            Ok(results.collect())
        };
        self.call_each(directories.keys().cloned(), |_| Route::Broker(broker), send).await
    }

    /// Triggers a leader election for each partition. A partition's result is `false` if it needed no election.
    pub async fn elect_leaders(
        &self,
        election: Election,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Results<TopicPartition, bool> {
        let send = async |peer: &Peer, partitions: &[TopicPartition]| {
            let topics = by_topic(partitions, |name| name.partition).map(|(name, indexes)| {
                TopicPartitions::default().with_topic(topic_name(name)).with_partitions(indexes)
            });
            let request = ElectLeadersRequest::default()
                .with_election_type(election as i8)
                .with_timeout_ms(self.broker_timeout_ms())
                .with_topic_partitions(Some(topics.collect()));
            let response = peer.call(request).await?;
            check(response.error_code, None)?;

            let results = response.replica_election_results.iter().flat_map(|topic| {
                topic.partition_result.iter().map(|result| {
                    let name = TopicPartition::new(&*topic.topic.0, result.partition_id);
                    let checked = check(result.error_code, result.error_message.as_deref());
                    (name, unless(ResponseError::ElectionNotNeeded, checked))
                })
            });
            Ok(results.collect())
        };
        self.call_each(partitions, |_| Route::Any, send).await
    }
}

/// Turns success into `true`, and the `harmless` error into `false`.
fn unless(harmless: ResponseError, result: Result<(), Error>) -> Result<bool, Error> {
    match result {
        Err(error) if error.code() == Some(harmless) => Ok(false),
        result => result.map(|()| true),
    }
}
