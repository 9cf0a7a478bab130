//! Tests the throttling of producers when a log directory is nearly full.

use kafka_protocol::ResponseError;

use super::support::*;
use crate::cluster::{Cluster, Refused, until};

const RATE: &str = "log.dir.pressure.produce.bytes.per.second";

async fn until_refused(cluster: &Cluster, topic: &str, bytes: usize) -> Refused {
    let mut refused = None;
    until("a producer is refused", async || {
        refused = cluster.produce(topic, "0", bytes).await.err();
        refused.is_some()
    })
    .await;
    refused.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_past_the_mark_stops_only_the_producers_of_its_partitions() {
    let cluster = start(2).await;
    write(&cluster, "followed", &[1, 2], 1).await;
    write(&cluster, "led", &[2], 1).await;
    write(&cluster, "elsewhere", &[1], 1).await;
    commit(&cluster, "group", "led", 1).await;
    cluster.configure(ALL_BROKERS, RATE, "0").await;
    leave_free(disk(&cluster, 2), CRITICAL);
    let refused = until_refused(&cluster, "followed", 1).await;
    assert_eq!(refused.error, ResponseError::KafkaStorageError);
    assert!(refused.message.contains("of broker 2 is nearly full"), "{refused:?}");
    let path = disk(&cluster, 2).path().display().to_string();
    assert!(until_refused(&cluster, "led", 1).await.message.contains(&path));
    cluster.produce("elsewhere", "4", RECORD_BYTES).await.unwrap();

    leave_free(disk(&cluster, 1), CRITICAL);
    until_refused(&cluster, "elsewhere", 1).await;
    commit(&cluster, "group", "led", 2).await;
    cluster.delete_records("followed").await;

    cluster.members.iter().for_each(|member| member.enlarge());
    cluster.produce_until_accepted("followed", "after", 1).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_producer_delivers_every_record_once_and_in_order() {
    let cluster = start(1).await;
    write(&cluster, "probe", &[1], 0).await;
    write(&cluster, "t", &[1], 0).await;
    leave_free(disk(&cluster, 1), CRITICAL);
    cluster.configure(ALL_BROKERS, RATE, "50000").await;
    until_refused(&cluster, "probe", RECORD_BYTES).await;
    let records = (0..100).map(|key| (key.to_string(), format!("{key:01000}")));
    librdkafka::produce(cluster.address(1), "t", &[("batch.size", "20000")], records).await;
    assert_eq!(consume(&cluster, "t").await, Vec::from_iter(0..100));
    cluster.stop().await;
}
