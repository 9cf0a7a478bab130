//! The values of the metrics that operators alert on.

use kafka_protocol::ResponseError::{NotEnoughReplicas, OffsetOutOfRange};
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use rustix::process::Signal;

use super::process::started;
use super::requests::{commit, create, fetch, name, produce, produce_until};
use crate::wait::until;

#[tokio::test(flavor = "multi_thread")]
async fn traffic_size_errors_and_consumer_lag_have_exact_values() {
    let nodes = started(["broker,controller", "broker"], &[]).await;
    let clients = [nodes[0].client().await, nodes[1].client().await];
    let topics = [create(&clients[0], "a", &[1, 2], &[]).await, create(&clients[0], "b", &[2], &[]).await];
    for (client, topic) in clients.iter().zip(topics) {
        produce_until(client, topic, 10, 0).await;
    }
    let bytes = fetch(&clients[0], topics[0], 0).await.1 as f64;
    assert!(bytes > 10_000.0);
    // The follower reports the log size, but replication does not count as client traffic.
    for (family, on_leader, on_follower) in [
        ("size_bytes", bytes, bytes),
        ("produced_bytes_total", bytes, 0.0),
        ("produced_records_total", 10.0, 0.0),
        ("consumed_bytes_total", bytes, 0.0),
    ] {
        let series = format!("topic_{family}{{topic=\"a\"}}");
        let found = [nodes[0].metric(&series).await, nodes[1].metric(&series).await];
        assert_eq!(found, [Some(on_leader), Some(on_follower)], "{series}");
    }
    let writes =
        format!("log_directory_io_time_seconds_count{{path={:?},operation=\"write\"}}", nodes[0].data());
    assert!(nodes[0].metric(&writes).await >= Some(1.0));

    for _ in 0..3 {
        assert_eq!(fetch(&clients[0], topics[0], 99).await.0, OffsetOutOfRange.code());
    }
    assert_eq!(
        nodes[0].metric(r#"request_errors_total{api="Fetch",error="OFFSET_OUT_OF_RANGE"}"#).await,
        Some(3.0)
    );
    let invalid = CreatableTopic::default()
        .with_name(name("no spaces"))
        .with_num_partitions(1)
        .with_replication_factor(1);
    clients[1].call(CreateTopicsRequest::default().with_topics(vec![invalid])).await.unwrap();
    let errors = r#"request_errors_total{api="CreateTopics",error="INVALID_TOPIC_EXCEPTION"}"#;
    assert_eq!(nodes[1].metric(errors).await, Some(1.0));
    assert_eq!(nodes[0].metric(&format!("controller_{errors}")).await, Some(1.0));

    // Commit offsets for topics with different leaders, so that one leader is not the group's coordinator.
    for (topic, offset) in [("a", 3), ("b", 6)] {
        commit(&clients[0], "a \"b\"\\\nc", topic, offset).await;
    }
    for (topic, lag) in [("a", 7.0), ("b", 4.0)] {
        let series = format!(r#"consumer_lag_offsets{{group="a \"b\"\\\nc",topic="{topic}"}}"#);
        until(&series, async || {
            nodes[0].metric(&series).await.xor(nodes[1].metric(&series).await) == Some(lag)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_stops_shows_as_lag_and_in_the_isr() {
    let [leader, follower] = started(["broker,controller", "broker"], &[]).await;
    let client = leader.client().await;
    let topic = create(&client, "t", &[1, 2], &[("min.insync.replicas", "2")]).await;
    produce_until(&client, topic, 1, 0).await;
    assert_eq!(leader.metric("at_min_isr_partitions").await, Some(1.0));
    assert_eq!(leader.metric("replica_lag_offsets{follower=\"2\"}").await, Some(0.0));
    follower.signal(Signal::STOP);
    leader.until_metric("under_min_isr_partitions", 1.0).await;
    assert_eq!(produce(&client, topic, 5, 1).await, 0);
    assert_eq!(produce(&client, topic, 5, -1).await, NotEnoughReplicas.code());
    for (series, value) in [
        ("replica_lag_offsets{follower=\"2\"}", 5.0),
        ("isr_shrinks_total", 1.0),
        ("isr_expands_total", 0.0),
        ("controller_fenced_brokers", 1.0),
        (r#"request_errors_total{api="Produce",error="NOT_ENOUGH_REPLICAS"}"#, 1.0),
    ] {
        leader.until_metric(series, value).await;
    }
    assert!(leader.metric("replica_lag_seconds{follower=\"2\"}").await > Some(0.0));
    follower.signal(Signal::CONT);
    leader.until_metric("isr_expands_total", 1.0).await;
    leader.until_metric("under_min_isr_partitions", 0.0).await;
    leader.until_metric("replica_lag_seconds{follower=\"2\"}", 0.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_election_from_outside_the_isr_counts_as_unclean() {
    let [controller, mut first, mut second] = started(["controller", "broker", "broker"], &[]).await;
    let client = first.client().await;
    let topic = create(&client, "t", &[2, 3], &[("unclean.leader.election.enable", "true")]).await;
    produce_until(&client, topic, 1, 0).await;
    first.stop(Signal::TERM).await;
    produce_until(&second.client().await, topic, 1, 0).await;
    assert_eq!(controller.metric("controller_unclean_elections_total").await, Some(0.0));
    second.stop(Signal::KILL).await;
    controller.until_metric("controller_offline_partitions", 1.0).await;
    first.start();
    controller.until_metric("controller_offline_partitions", 0.0).await;
    controller.until_metric("controller_unclean_elections_total", 1.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_thousand_largest_topics_have_series() {
    let mut nodes = super::process::cluster(["broker,controller"], &[]);
    let [node] = &mut nodes;
    let directory = node.home.path().join("data");
    node.set(&[("KAFKA_LOG_DIRS", directory.to_str().unwrap())]);
    node.start();
    node.until_ready().await;
    let client = node.client().await;
    let topic = |number| {
        CreatableTopic::default()
            .with_name(name(&format!("t{number}")))
            .with_num_partitions(1)
            .with_replication_factor(1)
    };
    // Create the topics in chunks: in a debug build, a single request could exceed the 5-second forwarding
    // timeout.
    for topics in Vec::from_iter((0..1010).map(topic)).chunks(101) {
        client.call(CreateTopicsRequest::default().with_topics(topics.to_vec())).await.unwrap();
    }
    produce_until(&client, create(&client, "used", &[1], &[]).await, 1, 0).await;
    node.until_metric("omitted_topics", 11.0).await;
    assert_eq!(node.get("/metrics").await.unwrap().1.matches("\nplimsoll_topic_size_bytes{").count(), 1000);
    assert_eq!(node.metric("topic_produced_records_total{topic=\"used\"}").await, Some(1.0));
}
