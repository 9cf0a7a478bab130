//! ACLs in a cluster of several brokers, also when their disks are full.

use kafka_protocol::messages::MetadataRequest;

use super::*;
use crate::cluster::{Cluster, fetch};
use crate::disk_pressure::support::{until_directory, write};

async fn start(brokers: i32) -> Cluster {
    let cluster =
        Cluster::start_with(brokers, |_| AUTHORIZER.map(|(key, value)| (key, value.to_owned())).into()).await;
    cluster.create_topic("t", brokers.try_into().unwrap()).await;
    cluster
}

async fn sees_the_topic(client: &Client) -> bool {
    !client.call(MetadataRequest::default().with_topics(None)).await.unwrap().topics.is_empty()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_needs_only_cluster_action_and_enforces_acls_from_its_first_request() {
    let mut cluster = start(2).await;
    let client = cluster.client(1).await;
    let on_cluster = [Operation::ClusterAction, Operation::Alter]
        .map(|operation| acl(Allow, operation, Resource::CLUSTER));
    create(&client, on_cluster.into()).await;
    cluster.stop_member(2).await;
    create(&client, vec![acl(Allow, Operation::Write, Resource::topic("t"))]).await;
    await_acls(&client, 3).await;
    cluster.produce_until_accepted("t", "a", 100).await;

    cluster.start_member(2).await;
    let denied = ResponseError::TopicAuthorizationFailed.code();
    assert_eq!(fetch(&cluster.client(2).await, "t", 0).await.error_code, denied);
    until("the follower has caught up", async || {
        cluster.partition("t", 1).await.unwrap().isr_nodes.len() == 2
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_replica_needs_only_cluster_action_to_follow_a_trim() {
    let mut cluster = start(2).await;
    write(&cluster, "trimmed", &[1, 2], 8).await;
    cluster.member(2).leave_free(0);
    cluster.produce_until_accepted("trimmed", "last", 900_000).await;
    until_directory(&cluster, 2, 0, "state", "saturated").await;
    cluster.stop_member(2).await;
    cluster.delete_records("trimmed").await;

    let client = cluster.client(1).await;
    create(&client, vec![acl(Deny, Operation::All, Resource::topic("trimmed"))]).await;
    await_acls(&client, 1).await;
    cluster.start_member(2).await;
    until_directory(&cluster, 2, 0, "state", "online").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_change_and_survive_a_restart_while_every_disk_is_full() {
    let mut cluster = start(1).await;
    cluster.produce_until_accepted("t", "a", 100).await;
    cluster.members[0].leave_free(0);
    until("the disk refuses records", async || cluster.produce("t", "b", 100_000).await.is_err()).await;
    cluster.members[0].leave_free(0);

    let client = cluster.client(1).await;
    create(&client, vec![acl(Deny, Operation::All, Resource::topic("t"))]).await;
    until("the topic is hidden", async || !sees_the_topic(&client).await).await;

    cluster.stop_member(1).await;
    cluster.start_member(1).await;
    let client = cluster.client(1).await;
    assert_eq!(fetch(&client, "t", 0).await.error_code, ResponseError::TopicAuthorizationFailed.code());
    assert_eq!(delete_all(&client, Deny).await, Ok(1));
    until("the topic is visible", async || sees_the_topic(&client).await).await;
    cluster.stop().await;
}
