//! Tests what producers, operators and other brokers observe when a log directory fills up.

use crate::cluster::{Cluster, until};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{DescribeClusterRequest, ProduceRequest, TopicName};
use wire::batch::BatchBuilder;
use wire::ids::{Offset, ProducerEpoch, ProducerId};

const MIB: usize = 1 << 20;

/// Leadership moves to a replica with space, no acknowledged record is lost, and the full replica takes part
/// again by itself once it has space.
#[tokio::test(flavor = "multi_thread")]
async fn another_replica_leads_until_there_is_space_again() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("t", 3).await;
    cluster.produce_until_accepted("t", "before", 100).await;
    let full = cluster.partition("t", 1).await.unwrap().leader_id.0;
    cluster.member(full).leave_free(MIB as u64);
    let mut sent = vec!["before".to_owned()];
    for number in 0..8 {
        let value = format!("record {number}");
        cluster.produce_until_accepted("t", &value, MIB / 2).await;
        sent.push(value);
    }
    assert_ne!(cluster.partition("t", 1).await.unwrap().leader_id.0, full);
    // The full broker must stay listed, because `kafka-log-dirs` queries only the brokers in DescribeCluster.
    let listed = cluster.client(1).await.call(DescribeClusterRequest::default()).await.unwrap();
    assert_eq!(listed.brokers.len(), 3);

    cluster.member(full).enlarge();
    until("the replica is in sync again", async || {
        cluster.partition("t", 1).await.unwrap().isr_nodes.len() == 3
    })
    .await;
    assert_eq!(cluster.read_all("t").await, sent);
    cluster.stop().await;
}

/// Without another replica, the producer is told whose disk is full and what to do. Deleting a topic frees
/// space without a restart, even if the broker is the only controller.
#[tokio::test(flavor = "multi_thread")]
async fn a_single_full_broker_names_the_remedy_and_recovers_after_it() {
    let mut cluster = Cluster::start(1).await;
    for (topic, batches) in [("kept", 1), ("deleted", 20)] {
        cluster.create_topic(topic, 1).await;
        for _ in 0..batches {
            cluster.produce_until_accepted(topic, "first", 4 * MIB / 5).await;
        }
    }
    cluster.member(1).leave_free(0);
    let mut refused = None;
    until("a producer is refused", async || {
        refused = cluster.produce("kept", "refused", MIB / 2).await.err();
        refused.as_ref().is_some_and(|refused| refused.error == ResponseError::KafkaStorageError)
    })
    .await;
    let message = refused.unwrap().message;
    let directory = cluster.member(1).disk.path().display().to_string();
    assert!(
        message.contains(&directory) && message.contains("broker 1") && message.contains("Delete"),
        "{message}"
    );

    // Restart the broker. It must start despite its full disk, and still reject writes and serve reads.
    cluster.stop_member(1).await;
    cluster.start_member(1).await;
    let refused = cluster.produce_to_new_leader("kept", "refused", MIB / 2).await.unwrap_err();
    assert_eq!(refused.error, ResponseError::KafkaStorageError);
    assert_eq!(cluster.read_all("kept").await, ["first"]);

    cluster.delete_topic("deleted", 1).await;
    cluster.produce_until_accepted("kept", "after", 100).await;
    assert_eq!(cluster.read_all("kept").await, ["first", "after"]);
    cluster.stop().await;
}

/// Even when all disks are full, including the controller's, any broker accepts DeleteTopics, and all brokers then
/// recover automatically.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_without_any_space_is_relieved_through_any_broker() {
    let cluster = Cluster::start(3).await;
    cluster.create_topic("kept", 3).await;
    cluster.create_topic("deleted", 3).await;
    cluster.produce_until_accepted("kept", "first", 100).await;
    for _ in 0..20 {
        cluster.produce_until_accepted("deleted", "first", 4 * MIB / 5).await;
    }
    for member in &cluster.members {
        member.leave_free(0);
    }
    until("no broker takes records", async || {
        let refused = cluster.produce("kept", "refused", MIB / 2).await;
        refused.is_err_and(|refused| refused.error == ResponseError::KafkaStorageError)
    })
    .await;
    assert_eq!(cluster.read_all("kept").await, ["first"]);
    cluster.delete_topic("deleted", 3).await;
    cluster.produce_until_accepted("kept", "after", 100).await;
    assert_eq!(cluster.read_all("kept").await, ["first", "after"]);
    cluster.stop().await;
}

/// Sends an idempotent producer's batch to broker 1. Returns the error code and the offset.
async fn produce_sequence(cluster: &Cluster, topic: &'static str, sequence: i32) -> Option<(i16, i64)> {
    let mut batch = BatchBuilder::new(Offset(0)).producer(ProducerId(7), ProducerEpoch(0), sequence);
    let now = std::time::UNIX_EPOCH.elapsed().ok()?.as_millis() as i64;
    batch.append(now, Some(b"key"), Some(&vec![b'x'; MIB / 2]));
    let data = PartitionProduceData::default().with_records(Some(batch.build()));
    let data = TopicProduceData::default().with_name(TopicName(topic.into())).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(10_000).with_topic_data(vec![data]);
    let mut response = cluster.client(1).await.call_at(request, 11).await.ok()?;
    let result = response.responses.pop()?.partition_responses.pop()?;
    Some((result.error_code, result.base_offset))
}

/// A leader with a full disk must still acknowledge the retry of a batch that it has committed. Otherwise the
/// producer could still be retrying after the record has been consumed and deleted.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_leader_acknowledges_the_retry_of_a_committed_batch() {
    let mut cluster = Cluster::start(1).await;
    cluster.create_topic("t", 1).await;
    until("a batch is accepted", async || produce_sequence(&cluster, "t", 0).await == Some((0, 0))).await;
    cluster.member(1).leave_free(0);
    let refused = Some((ResponseError::KafkaStorageError.code(), -1));
    assert_eq!(produce_sequence(&cluster, "t", 1).await, refused);
    until("the retry is acknowledged", async || produce_sequence(&cluster, "t", 0).await == Some((0, 0)))
        .await;
    assert_eq!(produce_sequence(&cluster, "t", 1).await, refused);
    cluster.stop().await;
}

/// With two replicas and `min.insync.replicas=2`, the replica with free space leads, and the full replica stays in
/// the ISR.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_replica_stays_in_sync_where_it_is_needed_but_copies_no_new_records() {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic_on("t", &[2, 1]).await;
    cluster.configure((2, "t"), "min.insync.replicas", "2").await;
    cluster.produce_until_accepted("t", "first", 100).await;
    cluster.member(2).leave_free(0);
    cluster.produce("t", "refused", MIB / 2).await.unwrap_err();
    let is_handed_over = |it: &MetadataResponsePartition| it.leader_id.0 == 1 && it.isr_nodes.len() == 2;
    cluster.until_partition("the replica with space leads", "t", is_handed_over).await;
    let refused = cluster.produce_to_new_leader("t", "refused", 100).await.unwrap_err();
    assert_eq!(refused.error, ResponseError::NotEnoughReplicas);
    assert_eq!(cluster.read_all("t").await, ["first"]);

    cluster.member(2).enlarge();
    cluster.produce_until_accepted("t", "after", 100).await;
    assert_eq!(cluster.read_all("t").await, ["first", "after"]);
    cluster.stop().await;
}
