//! Topics and brokers as they appear in responses.

use kafka_protocol::messages::{BrokerId as KafkaBrokerId, TopicName as KafkaTopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::{BrokerImage, MetadataImage, PartitionImage};
use wire::ids::{BrokerId, TopicName};
use wire::records::metadata::Endpoint;

pub(super) use crate::api::describe_cluster::OPERATIONS_OMITTED;

/// The topics that coordinators keep their state in.
const INTERNAL: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];

/// Whether the topic is reported as internal.
pub(super) fn is_internal(topic: &str) -> bool {
    INTERNAL.contains(&topic)
}

/// Whether Kafka allows a topic of that name.
pub(crate) fn is_valid_name(topic: &str) -> bool {
    TopicName::is_valid(topic)
}

/// Whether a broker is listed to clients. A broker that is fenced because its disks are full stays listed, since
/// operators need to reach it.
pub(super) fn is_listed(broker: &BrokerImage) -> bool {
    !broker.fenced || broker.is_full()
}

/// The brokers to list in a response, each with its endpoint for the listener that the client connected to.
///
/// If all brokers are fenced, this returns the responding broker, since the client has just reached it. Kafka returns
/// an empty list in that case, which makes librdkafka forget every broker and stall.
pub(super) fn reachable<'a>(
    image: &'a MetadataImage,
    listener: &str,
    responding: BrokerId,
) -> Vec<(&'a BrokerImage, &'a Endpoint)> {
    let with_endpoint = |broker: &'a BrokerImage| Some((broker, image.endpoint(broker.id, listener)?));
    let mut brokers: Vec<_> =
        image.brokers().filter(|broker| is_listed(broker)).filter_map(with_endpoint).collect();
    if brokers.is_empty() {
        brokers.extend(image.broker(responding).and_then(with_endpoint));
    }
    brokers
}

/// The replicas whose broker is down, or whose directory is full or has failed.
pub(super) fn offline_replicas(image: &MetadataImage, partition: &PartitionImage) -> Vec<KafkaBrokerId> {
    let is_offline = |id: &&BrokerId| {
        let directory = partition.directory_of(**id).unwrap_or_default();
        !image.broker(**id).is_some_and(|broker| !broker.fenced && broker.has_directory(directory))
    };
    partition.replicas.iter().filter(is_offline).map(|id| KafkaBrokerId(id.0)).collect()
}

/// Chooses a broker to advertise as the leader of a leaderless partition: a running, formerly in-sync replica whose
/// log directory is full or has failed. That broker rejects writes with an error that names the cause. If no leader
/// were advertised, producers would time out with no explanation.
pub(super) fn explaining_broker(image: &MetadataImage, partition: &PartitionImage) -> Option<BrokerId> {
    let last = partition.isr.iter().chain(&partition.eligible).chain(&partition.last_eligible);
    last.copied().find(|id| {
        let directory = partition.directory_of(*id).unwrap_or_default();
        image
            .broker(*id)
            .is_some_and(|broker| broker.is_full() || !(broker.fenced || broker.has_directory(directory)))
    })
}

pub(super) fn ids(brokers: &[BrokerId]) -> Vec<KafkaBrokerId> {
    brokers.iter().map(|id| KafkaBrokerId(id.0)).collect()
}

pub(super) fn name(topic: &TopicName) -> KafkaTopicName {
    KafkaTopicName(StrBytes::from_string(topic.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked_as_kafka_checks_them() {
        for name in ["a", "A.b_c-9", &"x".repeat(249)] {
            assert!(is_valid_name(name), "{name}");
        }
        for name in ["", ".", "..", "a b", "ä", "a/b", &"x".repeat(250)] {
            assert!(!is_valid_name(name), "{name}");
        }
    }
}
