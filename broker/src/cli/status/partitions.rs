//! Finds the partitions at risk.

use std::collections::HashSet;

use admin::client::{self, Admin, Topic};
use wire::ids::{BrokerId, TopicPartition};

use super::report::{Partition, Partitions, Risk};

pub(super) type Replica = (TopicPartition, BrokerId);

/// A broker's leader count and replica count.
pub(super) fn count_on(topics: &[Topic], broker: i32) -> (usize, usize) {
    let all = || topics.iter().flat_map(|topic| &topic.partitions);
    let leaders = all().filter(|it| it.leader == Some(BrokerId(broker))).count();
    (leaders, all().filter(|it| it.replicas.contains(&BrokerId(broker))).count())
}

pub(super) async fn assess(admin: &Admin, topics: &[Topic], saturated: &HashSet<Replica>) -> Partitions {
    let all = || topics.iter().flat_map(|topic| &topic.partitions);
    let with_space = |partition: &client::Partition| {
        let is_saturated = |id| !saturated.is_empty() && saturated.contains(&(partition.name.clone(), id));
        partition.isr.iter().filter(|id| !is_saturated(**id)).count()
    };
    // Only degraded partitions need their topic's `min.insync.replicas` looked up.
    let degraded =
        Vec::from_iter(all().filter(|it| it.leader.is_none() || with_space(it) < it.replicas.len()));
    let min_isrs = admin.min_isrs(degraded.iter().map(|it| it.name.topic.to_string())).await;

    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
    let assess = |partition: &client::Partition| {
        let min_isr = min_isrs.get(partition.name.topic.as_str()).map(|it| partition.replicas.len().min(*it));
        Partition {
            topic: partition.name.topic.to_string(),
            partition: partition.name.partition,
            risk: match partition.leader {
                None => Risk::Offline,
                Some(_) => risk(partition.isr.len(), with_space(partition), min_isr.unwrap_or(1)),
            },
            leader: partition.leader.map(|id| id.0),
            replicas: ids(&partition.replicas),
            isr: ids(&partition.isr),
            min_isr,
        }
    };
    let mut at_risk = Vec::from_iter(degraded.into_iter().map(assess));
    at_risk.sort_by_key(|partition| (partition.risk, partition.topic.starts_with("__")));
    Partitions { topics: topics.len(), total: all().count(), at_risk, hidden: Vec::new() }
}

/// The risk of a degraded partition that has a leader, and `with_space` of its `in_sync` replicas not saturated.
const fn risk(in_sync: usize, with_space: usize, min_isr: usize) -> Risk {
    match with_space {
        count if count < min_isr && count < in_sync => Risk::DiskFull,
        count if count < min_isr => Risk::UnderMinIsr,
        count if count == min_isr => Risk::AtMinIsr,
        _ => Risk::UnderReplicated,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_risk_follows_from_the_in_sync_replicas_with_space() {
        assert_eq!(risk(2, 1, 2), Risk::DiskFull);
        assert_eq!(risk(1, 1, 2), Risk::UnderMinIsr);
        assert_eq!(risk(2, 2, 2), Risk::AtMinIsr);
        assert_eq!(risk(3, 3, 2), Risk::UnderReplicated);
    }
}
