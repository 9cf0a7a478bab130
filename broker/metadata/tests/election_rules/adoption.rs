//! The leader epochs of a topic that was rebuilt after the loss of its metadata.

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, TopicName};
use metadata::controller::{self, Adoption, SKIPPED_EPOCHS_MIN};
use wire::ids::{LeaderEpoch, TopicId};

use super::cluster::Cluster;

/// Adds a second partition, and returns its leader epoch.
fn add_partition(cluster: &mut Cluster, topic: &'static str) -> LeaderEpoch {
    let wanted = CreatePartitionsTopic::default().with_name(TopicName(topic.into()));
    let request =
        CreatePartitionsRequest::default().with_topics(vec![wanted.with_count(2).with_assignments(None)]);
    let response = cluster.decide(|draft| controller::create_partitions(draft, request));
    assert_eq!(response.results[0].error_code, 0, "{response:?}");
    cluster.image.topic(topic).unwrap().partitions[&1].leader_epoch
}

#[test]
fn a_partition_added_to_a_rebuilt_topic_reuses_no_epoch_of_a_lost_disk() {
    for fails_over in [false, true] {
        let mut cluster = Cluster::new(&[1]);
        let assignment = CreatableReplicaAssignment::default().with_broker_ids(vec![1.into()]);
        let topic = CreatableTopic::default()
            .with_name(TopicName("rebuilt".into()))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![assignment]);
        let adoption = Adoption { topic_id: TopicId::random(), leader_epoch: LeaderEpoch(1) };
        let request = CreateTopicsRequest::default().with_topics(vec![adoption.attach(topic)]);
        cluster.decide(|draft| controller::create_topics(draft, request));
        if fails_over {
            cluster.fail_over();
        }
        assert!(add_partition(&mut cluster, "rebuilt").0 > SKIPPED_EPOCHS_MIN, "fails over: {fails_over}");
    }
}

#[test]
fn a_partition_added_to_a_new_topic_starts_at_epoch_0() {
    assert_eq!(add_partition(&mut Cluster::new(&[1]), "t"), LeaderEpoch(0));
}
