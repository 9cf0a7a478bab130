//! Tests that the controllers refuse new metadata while their full disks still have room to delete some.

use rustix::process::Signal;

use super::requests::*;
use super::{BOTH, MIB};
use crate::monitoring::process::{Process, started};

const LONG_CONFIG: &str = "leader.replication.throttled.replicas";

/// A config value of 27 kB, so that a hundred topics fill the quorum's files.
fn long_value() -> String {
    Vec::from_iter((0..4000).map(|partition| format!("{partition}:1"))).join(",")
}

/// Creates topics until one is refused, and returns the reason.
async fn create_until_refused(broker: &Process) -> String {
    for number in 0..300 {
        if let Err(refusal) = create(broker, &format!("t{number}"), 1, &[(LONG_CONFIG, &long_value())]).await
        {
            return refusal;
        }
    }
    panic!("twice the size of the quorum's files was accepted");
}

async fn assert_space_can_be_freed(broker: &Process) {
    command(broker, "config set topic/t0 retention.ms=1000 --yes").await;
    for topic in ["t1", "t2"] {
        command(broker, &format!("topic delete {topic} --yes")).await;
    }
    create(broker, "new", 1, &[(LONG_CONFIG, &long_value())]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_with_a_full_disk_of_its_own_refuses_growth_and_deletes() {
    let [mut controller, broker] = started(["controller", "broker"], &[]).await;
    controller.fill();
    let refusal = create_until_refused(&broker).await;
    assert!(refusal.contains("the metadata disk of controller 1 is full"), "{refusal}");
    assert!(!controller.log().contains("leaves the quorum"));

    controller.stop(Signal::KILL).await;
    controller.start();
    controller.until_ready().await;
    assert_space_can_be_freed(&broker).await;

    controller.disk.set_quota(512 * MIB).unwrap();
    create(&broker, "large", 5000, &[]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_full_disks_of_standby_controllers_limit_the_metadata_too() {
    let nodes = started(["controller", "controller", "controller", "broker"], &[]).await;
    let [controllers @ .., broker] = &nodes;
    let mut standbys = Vec::new();
    for controller in controllers {
        if !controller.log().contains("this controller is the active one") {
            controller.fill();
            standbys.push(controller);
        }
    }
    let active =
        controllers.iter().find(|it| standbys.iter().all(|standby| standby.host != it.host)).unwrap();
    active.until_logged(&["a controller's metadata disk is full"]).await;

    let refusal = create_until_refused(broker).await;
    assert!(refusal.contains("the metadata disk of controller"), "{refusal}");
    assert_space_can_be_freed(broker).await;
    assert!(standbys.iter().all(|controller| !controller.log().contains("leaves the quorum")));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_the_metadata_does_not_grow_into_a_saturated_directorys_reserve() {
    let [node] = started([BOTH], &[("KAFKA_LOG_DIR_BALLAST_BYTES", "41943040")]).await;
    for number in 0..120 {
        create(&node, &format!("t{number}"), 1, &[]).await.unwrap();
    }
    until_produced(&node, "t0").await;
    node.fill();
    assert_ne!(produce(&node, "t0", 100_000).await, 0);

    let mut refusals = Vec::new();
    for number in 0..120 {
        let config = format!("{LONG_CONFIG}={}", long_value());
        let topic = format!("topic/t{number}");
        let output =
            node.run(&["config", "set", &topic, &config, "--yes", "--broker", &node.address()]).await;
        if !output.status.success() {
            refusals.push(String::from_utf8(output.stderr).unwrap());
            break;
        }
    }
    assert!(refusals.concat().contains("the metadata disk of controller 1 is full"), "{refusals:?}");
    assert!(node.disk.status().unwrap().mount.free_bytes > 39 * MIB);
    until_committed(&node, "t0").await;
}
