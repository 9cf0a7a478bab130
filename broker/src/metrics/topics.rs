//! Metrics of each topic's size and traffic on a broker.

use std::collections::BTreeMap;
use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;

use super::exposition::{Exposition as _, keep_largest};
use crate::replica::ReplicaManager;

/// The maximum number of topics with per-topic metrics.
const TOPICS_MAX: usize = 1000;

struct Topic {
    size_bytes: u64,
    produced_bytes: u64,
    produced_records: u64,
    consumed_bytes: u64,
}

pub(super) fn encode(encoder: &mut DescriptorEncoder<'_>, replicas: &ReplicaManager) -> fmt::Result {
    let partitions = replicas.partitions();
    let mut topics = BTreeMap::<&str, Topic>::new();
    for partition in &partitions {
        let topic = topics.entry(partition.name().topic.as_str()).or_insert_with(|| Topic {
            size_bytes: 0,
            produced_bytes: partition.traffic.produced_bytes(),
            produced_records: partition.traffic.produced_records(),
            consumed_bytes: partition.traffic.consumed_bytes(),
        });
        topic.size_bytes += partition.log().size_bytes();
    }
    let mut topics = Vec::from_iter(topics);
    let omitted = keep_largest(&mut topics, TOPICS_MAX, |(_, topic)| {
        topic.size_bytes.saturating_add(topic.produced_bytes).saturating_add(topic.consumed_bytes)
    });
    let samples =
        |value: fn(&Topic) -> u64| topics.iter().map(move |(name, topic)| ([("topic", *name)], value(topic)));
    let help = "Size of the replicas of a `topic` on this broker";
    encoder.gauges("topic_size_bytes", help, samples(|topic| topic.size_bytes))?;
    let help = "Bytes that this broker has appended to a `topic` as a leader";
    encoder.counters("topic_produced_bytes", help, samples(|topic| topic.produced_bytes))?;
    let help = "Records that this broker has appended to a `topic` as a leader";
    encoder.counters("topic_produced_records", help, samples(|topic| topic.produced_records))?;
    let help = "Bytes of a `topic` that consumers and share groups have fetched from this broker";
    encoder.counters("topic_consumed_bytes", help, samples(|topic| topic.consumed_bytes))?;
    let help = format!(
        "Topics without series, because only the {TOPICS_MAX} with the most size and traffic have them"
    );
    encoder.gauge("omitted_topics", &help, omitted)
}
