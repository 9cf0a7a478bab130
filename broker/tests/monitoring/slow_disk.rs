//! A persistently slow disk is a problem until it is fast again, and leaves its node ready.

use quotafs::fault::{Effect, Operation, Rule};

use super::process::{Process, started};
use super::requests::{create, produce, produce_until};
use crate::wait::until;

const SETTINGS: [(&str, &str); 1] = [("KAFKA_LOG_DIR_SLOW_THRESHOLD_MS", "100")];

fn delay<const N: usize>(node: &Process, operations: [Operation; N]) {
    node.disk.faults().add(Rule::new("slow", Effect::DelayMs(300)).on(operations)).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_whose_writes_are_slow_is_a_problem_until_they_are_fast_again() {
    let [leader, follower] = started(["broker,controller", "broker"], &SETTINGS).await;
    let client = leader.client().await;
    let topic = create(&client, "t", &[1, 2], &[]).await;
    produce_until(&client, topic, 1, 0).await;
    let series = |name, node: &Process, operation| {
        format!("log_directory_{name}{{path={:?},operation=\"{operation}\"}}", node.data())
    };

    delay(&follower, [Operation::Write]);
    until("the follower is slow", async || {
        assert_eq!(produce(&client, topic, 1, -1).await, 0);
        follower.metric(&series("slow", &follower, "write")).await == Some(1.0)
    })
    .await;
    // The directory is idle from here on.
    let problem = format!("log directory {} of broker 2 is slow: its writes", follower.data().display());
    leader
        .until_status("it names the directory", |status| {
            status["healthy"] == false && status["problems"].to_string().contains(&problem)
        })
        .await;
    follower.until_response("/health", 503, &problem).await;
    assert_eq!(follower.get("/health/ready").await.unwrap().0, 200);
    assert_eq!(follower.metric("problems").await, Some(1.0));
    assert_eq!(follower.metric(&series("slow", &follower, "sync")).await, Some(0.0));
    assert_eq!(leader.metric(&series("slow", &leader, "write")).await, Some(0.0));
    assert!(follower.metric(&series("latency_seconds_sum", &follower, "write")).await >= Some(0.9));

    follower.disk.faults().clear();
    follower.until_response("/health", 200, "ok").await;
    assert_eq!(follower.metric(&series("slow", &follower, "write")).await, Some(0.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_syncs_are_a_problem_of_a_log_directory_and_of_a_metadata_directory() {
    let [controller, broker] = started(["controller", "broker"], &SETTINGS).await;
    for node in [&controller, &broker] {
        delay(node, [Operation::Fsync, Operation::Fdatasync]);
    }
    let client = broker.client().await;
    let topic = create(&client, "t", &[2], &[("flush.messages", "1")]).await;
    let mut number = 0;
    until("the controller is slow", async || {
        number += 1;
        create(&client, &format!("more-{number}"), &[2], &[]).await;
        controller.metric("controller_metadata_dir_slow{operation=\"sync\"}").await == Some(1.0)
    })
    .await;
    produce_until(&client, topic, 1, 0).await;

    controller
        .until_response("/health", 503, "the metadata directory of controller 1 is slow: its syncs")
        .await;
    broker.until_response("/health", 503, "of broker 2 is slow: its syncs").await;
    assert_eq!(controller.get("/health/ready").await.unwrap().0, 200);
    for node in [&controller, &broker] {
        node.disk.faults().clear();
    }
    for node in [&controller, &broker] {
        node.until_response("/health", 200, "ok").await;
    }
}
