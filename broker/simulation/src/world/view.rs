//! A broker's metadata.

use std::collections::BTreeMap;

use kafka_protocol::messages::{BrokerId, MetadataResponse};
use uuid::Uuid;

use crate::plan::NodeId;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct View {
    /// Those that are not fenced.
    pub(crate) brokers: Vec<NodeId>,
    pub(crate) topics: BTreeMap<String, Vec<Assignment>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Assignment {
    pub(crate) topic_id: Uuid,
    pub(crate) leader: Option<NodeId>,
    pub(crate) leader_epoch: i32,
    pub(crate) replicas: Vec<NodeId>,
    pub(crate) in_sync: Vec<NodeId>,
}

impl Assignment {
    pub(crate) fn is_whole(&self) -> bool {
        self.leader.is_some() && self.in_sync.len() == self.replicas.len()
    }
}

impl View {
    pub(crate) fn partition(&self, topic: &str, partition: usize) -> Option<&Assignment> {
        self.topics.get(topic)?.get(partition)
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = (&str, usize, &Assignment)> {
        self.topics
            .iter()
            .flat_map(|(name, all)| all.iter().enumerate().map(|(index, it)| (name.as_str(), index, it)))
    }
}

impl From<MetadataResponse> for View {
    fn from(response: MetadataResponse) -> Self {
        let nodes = |ids: &[BrokerId]| ids.iter().map(|id| id.0 as NodeId).collect();
        let mut topics = BTreeMap::new();
        for mut topic in response.topics.into_iter().filter(|topic| topic.error_code == 0) {
            topic.partitions.sort_by_key(|partition| partition.partition_index);
            let assignments = topic.partitions.iter().map(|partition| Assignment {
                topic_id: topic.topic_id,
                leader: partition.leader_id.0.try_into().ok(),
                leader_epoch: partition.leader_epoch,
                replicas: nodes(&partition.replica_nodes),
                in_sync: nodes(&partition.isr_nodes),
            });
            topics.insert(
                topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default(),
                assignments.collect(),
            );
        }
        let mut brokers = Vec::from_iter(response.brokers.iter().map(|broker| broker.node_id.0 as NodeId));
        brokers.sort_unstable();
        Self { brokers, topics }
    }
}
