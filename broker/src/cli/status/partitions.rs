//! Finds the partitions at risk.

use std::collections::{BTreeSet, HashMap, HashSet};

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::Cursor;
use kafka_protocol::messages::{BrokerId, DescribeConfigsRequest, DescribeTopicPartitionsRequest};
use wire::client::Client;

use super::in_time;
use super::report::{Partition, Partitions, Risk};

/// The resource type of topics.
const TOPIC: i8 = 2;

/// Identifies a replica by topic name, partition index and broker id.
pub(super) type Replica = (String, i32, i32);

/// Every partition of the cluster that the user may describe.
pub(super) struct Listed(Vec<State>);

struct State {
    topic: String,
    partition: i32,
    leader: Option<i32>,
    replicas: Vec<i32>,
    isr: Vec<i32>,
}

/// Lists all partitions with DescribeTopicPartitions. Metadata would hide some offline partitions: for one whose
/// disks are full or have failed, it advertises a replica as the leader, so that producers get an error that names
/// the cause.
pub(super) async fn list(client: &Client, address: &str) -> anyhow::Result<Listed> {
    let ids = |brokers: Vec<BrokerId>| brokers.into_iter().map(|id| id.0).collect();
    let mut states = Vec::new();
    let mut cursor = None;
    loop {
        let request = DescribeTopicPartitionsRequest::default().with_cursor(cursor);
        let page = in_time(address, async { Ok(client.call(request).await?) }).await?;
        for topic in page.topics {
            let name = topic.name.unwrap_or_default();
            states.extend(topic.partitions.into_iter().map(|partition| State {
                topic: name.to_string(),
                partition: partition.partition_index,
                leader: Some(partition.leader_id.0).filter(|id| *id >= 0),
                replicas: ids(partition.replica_nodes),
                isr: ids(partition.isr_nodes),
            }));
        }
        let Some(next) = page.next_cursor else { return Ok(Listed(states)) };
        cursor = Some(
            Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index),
        );
    }
}

impl Listed {
    /// A broker's leader count and replica count.
    pub(super) fn count_on(&self, broker: i32) -> (usize, usize) {
        let leaders = self.0.iter().filter(|state| state.leader == Some(broker)).count();
        (leaders, self.0.iter().filter(|state| state.replicas.contains(&broker)).count())
    }

    pub(super) async fn assess(
        self,
        client: &Client,
        address: &str,
        saturated: &HashSet<Replica>,
    ) -> Partitions {
        let total = self.0.len();
        let topics = self.0.chunk_by(|a, b| a.topic == b.topic).count();
        // Only degraded partitions need their topic's `min.insync.replicas` looked up.
        let degraded = self.0.into_iter().filter(|state| {
            state.leader.is_none() || state.with_space(saturated).count() < state.replicas.len()
        });
        let degraded = Vec::from_iter(degraded);
        let names = degraded.iter().map(|state| state.topic.as_str()).collect();
        let min_isrs = in_time(address, min_isrs(client, names)).await.unwrap_or_default();
        let assess = |state: State| {
            let min_isr = min_isrs.get(&state.topic).map(|min_isr| state.replicas.len().min(*min_isr));
            let risk = state.risk(min_isr.unwrap_or(1), saturated);
            let State { topic, partition, leader, replicas, isr } = state;
            Partition { topic, partition, risk, leader, replicas, isr, min_isr }
        };
        let mut at_risk = Vec::from_iter(degraded.into_iter().map(assess));
        at_risk.sort_by_key(|partition| (partition.risk, partition.topic.starts_with("__")));
        Partitions { topics, total, at_risk }
    }
}

impl State {
    /// The in-sync replicas whose log directory is not full.
    fn with_space(&self, saturated: &HashSet<Replica>) -> impl Iterator<Item = &i32> {
        let is_saturated =
            |id| !saturated.is_empty() && saturated.contains(&(self.topic.clone(), self.partition, id));
        self.isr.iter().filter(move |id| !is_saturated(**id))
    }

    /// The risk of a degraded partition.
    fn risk(&self, min_isr: usize, saturated: &HashSet<Replica>) -> Risk {
        match self.with_space(saturated).count() {
            _ if self.leader.is_none() => Risk::Offline,
            count if count < min_isr && count < self.isr.len() => Risk::DiskFull,
            count if count < min_isr => Risk::UnderMinIsr,
            count if count == min_isr => Risk::AtMinIsr,
            _ => Risk::UnderReplicated,
        }
    }
}

async fn min_isrs(client: &Client, topics: BTreeSet<&str>) -> anyhow::Result<HashMap<String, usize>> {
    let resource = |topic: &str| {
        DescribeConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(topic.to_owned().into())
            .with_configuration_keys(Some(vec!["min.insync.replicas".into()]))
    };
    let request =
        DescribeConfigsRequest::default().with_resources(topics.into_iter().map(resource).collect());
    let results = client.call(request).await?.results;
    let values = results.iter().filter_map(|result| {
        Some((result.resource_name.to_string(), result.configs.first()?.value.as_ref()?.parse().ok()?))
    });
    Ok(values.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_risk_follows_from_the_in_sync_replicas_with_space() {
        let risk = |isr: &[i32], saturated: &[i32]| {
            let leader = isr.first().copied();
            let replicas = vec![1, 2, 3, 4];
            let state = State { topic: "t".to_owned(), partition: 0, leader, replicas, isr: isr.to_vec() };
            state.risk(2, &saturated.iter().map(|id| ("t".to_owned(), 0, *id)).collect())
        };
        assert_eq!(risk(&[], &[]), Risk::Offline);
        assert_eq!(risk(&[1, 2], &[2]), Risk::DiskFull);
        assert_eq!(risk(&[1], &[2]), Risk::UnderMinIsr);
        assert_eq!(risk(&[1, 2], &[3]), Risk::AtMinIsr);
        assert_eq!(risk(&[1, 2, 3], &[]), Risk::UnderReplicated);
    }
}
