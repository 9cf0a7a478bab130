//! Tests that the controllers refuse new metadata while their full disks still have room to delete some.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, IncrementalAlterConfigsRequest, MetadataRequest, TopicName,
};
use quotafs::fault::{Effect, Only, Operation, Rule};
use rustix::process::Signal;

use super::requests::*;
use super::{BOTH, MIB};
use crate::cluster::until;
use crate::disk_pressure::support::leave_free;
use crate::monitoring::process::{Process, cluster, started};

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

#[tokio::test(flavor = "multi_thread")]
async fn a_node_first_starts_on_a_disk_without_room_for_files_of_the_normal_size() {
    let [mut node] = cluster([BOTH], &[("KAFKA_LOG_DIR_BALLAST_BYTES", "1048576")]);
    node.disk.set_quota(12 * MIB).unwrap();
    node.start();
    node.until_ready().await;
    create(&node, "t", 1, &[]).await.unwrap();
    until_produced(&node, "t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metadata_leaves_a_small_volume_the_space_to_return() {
    let [node] = started([BOTH], &[("KAFKA_LOG_DIR_BALLAST_BYTES", "41943040")]).await;
    leave_free(&node.disk, 16 * MIB);
    let refusal = create_until_refused(&node).await;
    assert!(refusal.contains("the metadata disk of controller 1 is full"), "{refusal}");
    assert!(node.disk.status().unwrap().mount.free_bytes > 10 * MIB);
}

/// Sets `LONG_CONFIG` of the topics `t0` and up, and returns the first error code.
async fn set_long_values(broker: &Process, topics: usize, value: String) -> i16 {
    let config = AlterableConfig::default().with_name(LONG_CONFIG.into()).with_value(Some(value.into()));
    let resource = AlterConfigsResource::default().with_resource_type(2).with_configs(vec![config]);
    let resources = (0..topics).map(|it| resource.clone().with_resource_name(format!("t{it}").into()));
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
    broker.client().await.call(request).await.unwrap().responses[0].error_code
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_request_waits_for_a_slow_controller() {
    let [controller, broker] = started(["controller", "broker"], &[]).await;
    let slow = Rule::new("slow", Effect::DelayMs(6000)).on([Operation::Fsync, Operation::Fdatasync]);
    controller.disk.faults().add(slow).unwrap();
    create(&broker, "t", 1, &[]).await.unwrap();
    assert!(controller.disk.faults().wait_for_hits("slow", 1, std::time::Duration::ZERO));
}

#[tokio::test(flavor = "multi_thread")]
async fn auto_creation_as_the_client_does_not_wait_for_a_slow_controller() {
    let acls = [
        ("KAFKA_AUTHORIZER_CLASS_NAME", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("KAFKA_SUPER_USERS", "User:ANONYMOUS"),
    ];
    let [controller, broker] = started(["controller", "broker"], &acls).await;
    let slow = Rule::new("slow", Effect::DelayMs(15_000)).on([Operation::Fsync, Operation::Fdatasync]);
    controller.disk.faults().add(slow.only(Only { nth: Some(1), ..Only::default() })).unwrap();
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName("t".into())));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let response = broker.client().await.call(request).await.unwrap();
    assert!(ResponseError::try_from_code(response.topics[0].error_code).unwrap().is_retriable());
    until("it has given up", async || broker.log().contains("cannot auto-create topics")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_wait_for_the_snapshot_of_a_slow_and_full_disk() {
    let [controller, broker] = started(["controller", "broker"], &[]).await;
    for number in 0..40 {
        create(&broker, &format!("t{number}"), 1, &[]).await.unwrap();
    }
    controller.fill();
    let slow = Rule::new("slow", Effect::DelayMs(400)).on([Operation::Fdatasync]).at("**/snapshot.*");
    controller.disk.faults().add(slow).unwrap();
    for round in 2..10 {
        assert_eq!(set_long_values(&broker, 40, long_value().replace(":1", &format!(":{round}"))).await, 0);
    }
    assert!(!controller.log().contains("leaves the quorum"));
}

#[tokio::test(flavor = "multi_thread")]
async fn reassignments_leave_room_for_the_configs_that_free_space() {
    let [controller, broker, _other] = started(["controller", "broker", "broker"], &[]).await;
    controller.fill();
    create_until_refused(&broker).await;
    // Short config values may take more than reassignments.
    let config = AlterableConfig::default()
        .with_name("consumer.session.timeout.ms".into())
        .with_value(Some("50000".into()));
    let group = AlterConfigsResource::default().with_resource_type(32).with_configs(vec![config]);
    let groups = (0..3500).map(|number| group.clone().with_resource_name(format!("{number:0230}").into()));
    let request = IncrementalAlterConfigsRequest::default().with_resources(groups.collect());
    assert_eq!(broker.client().await.call(request).await.unwrap().responses[0].error_code, 0);

    let partition = ReassignablePartition::default().with_replicas(Some(vec![2.into(), 3.into()]));
    let topic =
        ReassignableTopic::default().with_name(TopicName("t0".into())).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let refusal = broker.client().await.call(request).await.unwrap().error_message.unwrap_or_default();
    assert!(refusal.contains("the metadata disk of controller 1 is full"), "{refusal}");
    command(&broker, "config set topic/t0 retention.ms=1000 --yes").await;
}
