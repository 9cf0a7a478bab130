//! Admin actions on topics.

use anyhow::{Context as _, ensure};
use kafka_protocol::error::ResponseError;

use super::Injector;
use crate::clients::operator::{NewTopic, Operator, OperatorError, PartitionView};
use crate::plan::action::{Settings, TopicAction};
use crate::wait::{self, Probe};

/// The special `DeleteRecords` offset that deletes all records below the high watermark.
const ALL_COMMITTED: i64 = -1;

impl Injector<'_> {
    /// Retries an admin request until the cluster accepts it, because brokers that are restarting or have a full disk
    /// reject requests temporarily.
    pub(super) fn retry<T>(
        &self,
        request: impl Fn(&Operator) -> Result<T, OperatorError>,
    ) -> anyhow::Result<T> {
        use ResponseError::{
            ClusterAuthorizationFailed, InvalidConfig, InvalidRequest, InvalidTopicException,
            TopicAuthorizationFailed,
        };
        let operator = self.cluster.operator();
        Ok(wait::until(self.timeout, || match request(&operator) {
            Err(
                error @ OperatorError::Refused {
                    code:
                        InvalidConfig
                        | InvalidRequest
                        | InvalidTopicException
                        | ClusterAuthorizationFailed
                        | TopicAuthorizationFailed,
                    ..
                },
            ) => Ok(Probe::Hopeless(error.to_string())),
            result => Ok(Probe::Ready(result?)),
        })?)
    }

    pub(crate) fn create_topic(&self, topic: &NewTopic) -> anyhow::Result<()> {
        self.retry(|operator| match operator.create_topic(topic) {
            // Treat an existing topic as success: an earlier attempt may have timed out but still created it.
            Err(error) if error.code() == Some(ResponseError::TopicAlreadyExists) => Ok(()),
            result => result,
        })
    }

    /// Applies an admin action to `topic`. `nodes` holds the IDs of the nodes that the action targets.
    pub(super) fn on_topic(
        &mut self,
        action: &TopicAction,
        topic: &str,
        nodes: &[i32],
    ) -> anyhow::Result<()> {
        match action {
            TopicAction::Delete => self.delete_topic(topic),
            TopicAction::Create | TopicAction::Recreate => {
                let definition = self.topics.iter().find(|found| found.name == topic).cloned();
                let definition = definition.with_context(|| format!("topic {topic} has no definition"))?;
                if *action == TopicAction::Recreate {
                    self.delete_topic(topic)?;
                }
                ensure!(self.is_deleted(topic), "it exists already");
                self.create_topic(&definition)?;
                self.deleted_topics.remove(topic);
                Ok(())
            }
            TopicAction::DeleteRecords => self.for_each_partition(topic, |operator, partition| {
                operator.delete_records(topic, partition.partition, ALL_COMMITTED)
            }),
            TopicAction::Configure(settings) => {
                self.partitions(topic)?;
                self.retry(|operator| operator.configure_topic(topic, &pairs(settings)))
            }
            TopicAction::AddPartitions(more) => {
                let count = i32::try_from(self.partitions(topic)?.len())?.saturating_add(*more);
                self.retry(|operator| match operator.create_partitions(topic, count) {
                    Err(_)
                        if operator
                            .partitions(topic)?
                            .is_some_and(|all| i32::try_from(all.len()) == Ok(count)) =>
                    {
                        Ok(())
                    }
                    result => result,
                })
            }
            TopicAction::Reassign(replicas) => self.for_each_partition(topic, |operator, partition| {
                let mut replicas = replicas.clone();
                // Rotate the replica list by the partition index, to spread the preferred leaders across brokers.
                let turns = usize::try_from(partition.partition).unwrap_or(0) % replicas.len().max(1);
                replicas.rotate_left(turns);
                operator.reassign(topic, partition.partition, &replicas)
            }),
            TopicAction::Evacuate(_) => {
                let all = self.cluster.nodes().iter().map(|node| node.id);
                let others: Vec<_> = all.filter(|id| !nodes.contains(id)).collect();
                ensure!(!others.is_empty(), "there is no other node to move {topic} to");
                self.for_each_partition(topic, |operator, partition| {
                    operator.reassign(topic, partition.partition, &evacuated(&partition.replicas, &others))
                })
            }
            TopicAction::Segment { action, offloaded, .. } => {
                nodes.iter().try_for_each(|id| self.on_segment(*action, *id, topic, *offloaded))
            }
            TopicAction::MoveReplicas(_, index) => nodes.iter().try_for_each(|id| {
                let path = self.cluster.disk(*id, *index)?.path();
                let local =
                    self.partitions(topic)?.into_iter().filter(|partition| partition.replicas.contains(id));
                let local: Vec<_> = local.map(|partition| partition.partition).collect();
                ensure!(!local.is_empty(), "node {id} has no replica of {topic}");
                self.retry(|operator| operator.move_replicas(*id, topic, local.clone(), path))
            }),
        }
    }

    fn delete_topic(&mut self, topic: &str) -> anyhow::Result<()> {
        self.retry(|operator| match operator.delete_topic(topic) {
            Err(error) if error.code() == Some(ResponseError::UnknownTopicOrPartition) => Ok(()),
            result => result,
        })?;
        self.deleted_topics.insert(topic.into());
        Ok(())
    }

    fn partitions(&self, topic: &str) -> anyhow::Result<Vec<PartitionView>> {
        ensure!(!self.is_deleted(topic), "topic {topic} is deleted");
        let operator = self.cluster.operator();
        Ok(wait::until(self.timeout, || {
            Ok(Probe::Ready(
                operator.partitions(topic)?.with_context(|| format!("there is no topic {topic}"))?,
            ))
        })?)
    }

    fn for_each_partition(
        &self,
        topic: &str,
        request: impl Fn(&Operator, &PartitionView) -> Result<(), OperatorError>,
    ) -> anyhow::Result<()> {
        let partitions = self.partitions(topic)?;
        partitions.iter().try_for_each(|partition| self.retry(|operator| request(operator, partition)))
    }
}

/// Keeps the replicas on `allowed` nodes, and adds other allowed nodes to restore the replication factor.
fn evacuated(replicas: &[i32], allowed: &[i32]) -> Vec<i32> {
    let kept = replicas.iter().filter(|id| allowed.contains(id));
    let added = allowed.iter().filter(|id| !replicas.contains(id));
    kept.chain(added).take(replicas.len()).copied().collect()
}

pub(super) fn pairs(settings: &Settings) -> Vec<(&str, &str)> {
    settings.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evacuation_keeps_the_replication_factor_where_it_can() {
        assert_eq!(evacuated(&[1, 2], &[2, 3, 4]), [2, 3]);
        assert_eq!(evacuated(&[3, 1, 2], &[2, 3]), [3, 2]);
        assert_eq!(evacuated(&[4, 2], &[2, 3, 4]), [4, 2]);
    }
}
