//! Liveness and readiness.

use kafka_protocol::ResponseError::KafkaStorageError;
use quotafs::fault::{Effect, Rule};
use rustix::process::Signal;

use super::process::{cluster, started};
use super::requests::{create, fetch, produce_until};

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_waits_for_its_controller_is_live_but_not_ready() {
    let [mut controller, mut broker] = cluster(["controller", "broker"], &[]);
    broker.start();
    broker.until_response("/health/ready", 503, "starting: waiting for the controller").await;
    assert_eq!(broker.get("/health/live").await.unwrap().0, 200);
    assert_eq!(broker.get("/health").await.unwrap().0, 503);
    assert_eq!(broker.metric("ready").await, Some(0.0));
    assert!(
        broker.metric(&format!("log_directory_usable_bytes{{path={:?}}}", broker.data())).await.is_some()
    );
    assert!(broker.refusal(&["container", "--check-ready"]).await.contains("not ready: starting"));
    controller.start();
    broker.until_ready().await;
    assert_eq!(broker.metric("ready").await, Some(1.0));
    assert!(broker.run(&["container", "--check-ready"]).await.status.success());
    controller.until_metric("controller_active_brokers", 1.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_live_while_its_disk_delays_the_start() {
    let [_controller, mut broker] = started(["controller", "broker"], &[]).await;
    produce_until(&broker.client().await, create(&broker.client().await, "t", &[2], &[]).await, 1, 0).await;
    broker.stop(Signal::KILL).await;
    broker.disk.faults().add(Rule::new("hang", Effect::Hang).at("**/t-0/*")).unwrap();
    broker.start();
    broker.until_response("/health/ready", 503, "starting: loading the log directories").await;
    assert_eq!(broker.get("/health/live").await.unwrap().0, 200);
    assert_eq!(broker.metric("ready").await, Some(0.0));
    broker.disk.faults().clear();
    broker.until_ready().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_is_ready_only_with_a_leader() {
    let [mut first, mut second] = cluster(["controller", "controller"], &[]);
    first.start();
    first.until_response("/health/ready", 503, "no leader").await;
    assert_eq!(first.get("/health").await.unwrap().0, 200);
    assert_eq!(first.metric("controller_has_leader").await, Some(0.0));
    assert!(first.metric("connections").await.is_some());
    second.start();
    // Break the two-node quorum twice: first by stopping the follower, then by stopping the leader.
    for survivor_is_active in [1.0, 0.0] {
        first.until_ready().await;
        second.until_ready().await;
        if first.metric("controller_active").await != Some(survivor_is_active) {
            std::mem::swap(&mut first, &mut second);
        }
        second.stop(Signal::KILL).await;
        first.until_response("/health/ready", 503, "no leader").await;
        assert_eq!(first.metric("controller_active").await, Some(0.0));
        assert_eq!(first.get("/health/live").await.unwrap().0, 200);
        second.start();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_saturated_broker_stays_ready_and_restarts_ready() {
    let [mut node] = started(["broker,controller"], &[]).await;
    let client = node.client().await;
    let topic = create(&client, "t", &[1], &[]).await;
    produce_until(&client, topic, 1, 0).await;
    node.fill();
    let saturate = async {
        produce_until(&client, topic, 100, KafkaStorageError.code()).await;
        node.until_metric("saturated_partitions", 1.0).await;
    };
    let probe = async {
        loop {
            assert_eq!(node.get("/health/ready").await.unwrap(), (200, "ok\n".to_owned()));
        }
    };
    tokio::select! {
        () = saturate => {}
        () = probe => {}
    }
    node.stop(Signal::KILL).await;
    node.fill();
    node.start();
    node.until_ready().await;
    let state = format!("log_directory_state{{path={:?},state=\"saturated\"}}", node.data());
    assert_eq!(node.metric(&state).await, Some(1.0));
    let client = node.client().await;
    crate::wait::until("the records are read", async || fetch(&client, topic, 0).await.1 > 0).await;
}
