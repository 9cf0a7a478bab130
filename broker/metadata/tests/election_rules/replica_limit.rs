//! A broker gets no more replicas than its registration allows.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use metadata::controller::{self, REPLICA_LIMIT_FEATURE, replica_limit_level};
use wire::ids::BrokerId;
use wire::records::metadata::{MetadataRecord, SupportedFeature};

use super::cluster::Cluster;

fn limit(cluster: &mut Cluster, id: i32, replicas_max: usize) {
    let registration = cluster.image.to_records().find_map(|record| match record {
        MetadataRecord::RegisterBroker(record) if record.broker_id == BrokerId(id) => Some(record),
        _ => None,
    });
    let mut registration = registration.unwrap();
    registration.features.push(SupportedFeature {
        name: REPLICA_LIMIT_FEATURE.to_owned(),
        min_supported_version: 0,
        max_supported_version: replica_limit_level(replicas_max),
    });
    cluster.image.apply(registration.into());
}

/// Returns the message of a refusal.
fn create(cluster: &mut Cluster, name: &'static str, partitions: i32, replicas: i16) -> Option<String> {
    let topic = CreatableTopic::default()
        .with_name(kafka_protocol::protocol::StrBytes::from(name).into())
        .with_num_partitions(partitions)
        .with_replication_factor(replicas);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let result = cluster.decide(|draft| controller::create_topics(draft, request)).topics.remove(0);
    (result.error_code != 0).then(|| result.error_message.unwrap().to_string())
}

#[test]
fn replicas_go_elsewhere_or_are_refused_with_the_reason() {
    let mut cluster = Cluster::new(&[1, 2, 3]);
    limit(&mut cluster, 4, 100);
    let refusal = create(&mut cluster, "large", 101, 4).unwrap();
    assert!(refusal.starts_with("broker 4 would have more than the 100 replicas"), "{refusal}");
    assert!(cluster.image.topic("large").is_none());

    assert_eq!(create(&mut cluster, "fitting", 100, 4), None);
    assert_eq!(create(&mut cluster, "elsewhere", 100, 3), None);
    assert_eq!(cluster.image.partitions_of(BrokerId(4)).count(), 100);
    assert_eq!(cluster.reassign(Some(&[1, 2, 4]), false), Err(ResponseError::PolicyViolation));
    assert_eq!(create(&mut cluster, "__consumer_offsets", 50, 4), None);
}
