//! Tests of signal handling, and of restarts with the same or replaced volumes.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;
use std::{fs, io};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, TopicName};
use quotafs::fault::{Effect, Operation, Rule};
use rustix::process::Signal;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};

use super::{BOTH, create_topic, has_problem};
use crate::frames::read_frame;
use crate::monitoring::process::{Process, cluster, started};
use crate::wait::until;

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_broker_registers_again_within_its_session() {
    let mut nodes = started([BOTH, "broker"], &[("KAFKA_BROKER_SESSION_TIMEOUT_MS", "3600000")]).await;
    // Pause the controller, so that it cannot notice that the killed broker's port is closed.
    nodes[0].signal(Signal::STOP);
    nodes[1].stop(Signal::KILL).await;
    nodes[1].start();
    nodes[1].until_response("/health", 503, "waiting for the controller").await;
    nodes[0].signal(Signal::CONT);
    nodes[1].until_ready().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_does_not_stay_connected_to_the_wrong_broker() {
    let mut nodes = cluster([BOTH, "broker", "broker"], &[]);
    // Simulate stale DNS: broker 2 advertises the address that now belongs to broker 1.
    let stale = format!("PLAINTEXT://{}", nodes[0].address());
    nodes[1].set(&[("KAFKA_ADVERTISED_LISTENERS", &stale)]);
    nodes[2].set(&[("KAFKA_LOG4J_ROOT_LOGLEVEL", "DEBUG")]);
    nodes.iter_mut().for_each(Process::start);
    for node in &nodes {
        node.until_ready().await;
    }
    let replicas = CreatableReplicaAssignment::default().with_broker_ids(vec![2.into(), 3.into()]);
    let topic = CreatableTopic::default()
        .with_name(TopicName("t".into()))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![replicas]);
    nodes[0].client().await.call(CreateTopicsRequest::default().with_topics(vec![topic])).await.unwrap();
    nodes[2].until_logged(&["another node than broker 2 responds"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sighup_shuts_a_node_down_cleanly() {
    // Under `nohup`, the node would inherit that SIGHUP is ignored. It inherits no handler.
    let _handler = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup()).unwrap();
    let [mut node] = started([BOTH], &[]).await;
    node.stop(Signal::HUP).await;
    assert!(node.data().join(".kafka_cleanshutdown").exists());
}

/// The broker epoch in the clean shutdown marker.
fn marked_epoch(node: &Process) -> Option<i64> {
    let marker = fs::read(node.data().join(".kafka_cleanshutdown")).unwrap();
    serde_json::from_slice::<serde_json::Value>(&marker).unwrap()["brokerEpoch"].as_i64()
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_during_a_slow_registration_waits_for_its_epoch_and_leaves_the_broker_fenced() {
    let [controller, mut broker] = started(["controller", "broker"], &[]).await;
    broker.stop(Signal::TERM).await;
    let earlier_epoch = marked_epoch(&broker);
    let hang = Rule::new("hang", Effect::Hang).on([Operation::Fsync, Operation::Fdatasync]);
    controller.disk.faults().add(hang).unwrap();
    broker.start();
    broker.until_response("/health", 503, "waiting for the controller").await;
    broker.signal(Signal::TERM);
    broker.until_logged(&["registration or heartbeat failed", "timed out"]).await;

    controller.disk.faults().clear();
    until("the process exits", async || broker.has_exited()).await;
    assert!(marked_epoch(&broker) > earlier_epoch);
    assert!(!broker.log().contains("to=Serving"));
}

/// Forwards a connection. While `is_deposed`, it turns the responses to registrations into `NOT_CONTROLLER`.
async fn relay(mut broker: TcpStream, controller: String, is_deposed: Arc<AtomicBool>) -> io::Result<()> {
    let mut controller = TcpStream::connect(controller).await?;
    loop {
        let request = read_frame(&mut broker).await?;
        controller.write_all(&request).await?;
        let mut response = read_frame(&mut controller).await?;
        // The error code follows the size, the header and the throttle time.
        if request[4..6] == (ApiKey::BrokerRegistration as i16).to_be_bytes() && is_deposed.load(SeqCst) {
            response[13..15].copy_from_slice(&ResponseError::NotController.code().to_be_bytes());
        }
        broker.write_all(&response).await?;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_waits_for_the_epoch_of_a_registration_that_a_deposed_controller_refused() {
    let [controller, mut broker] = started(["controller", "broker"], &[]).await;
    broker.stop(Signal::TERM).await;
    let earlier_epoch = marked_epoch(&broker);
    let listener = TcpListener::bind((controller.host.as_str(), 0)).await.unwrap();
    broker.set(&[("KAFKA_CONTROLLER_QUORUM_VOTERS", &format!("1@{}", listener.local_addr().unwrap()))]);
    let (address, is_deposed) = (format!("{}:9093", controller.host), Arc::new(AtomicBool::new(true)));
    let shared = Arc::clone(&is_deposed);
    let accepting = tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            tokio::spawn(relay(connection, address.clone(), Arc::clone(&shared)));
        }
    });
    broker.start();
    broker.until_logged(&["the controller refused"]).await;
    broker.signal(Signal::TERM);
    broker.until_logged(&["signal during start-up"]).await;

    is_deposed.store(false, SeqCst);
    until("the process exits", async || broker.has_exited()).await;
    assert!(marked_epoch(&broker) > earlier_epoch);
    accepting.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_during_start_up_keeps_the_last_shutdown_clean_or_unclean() {
    let [mut node, mut other] = started([BOTH, "controller"], &[]).await;
    create_topic(&node, "t", 1).await;
    until("the log exists", async || node.data().join("t-0/partition.metadata").exists()).await;
    node.stop(Signal::TERM).await;
    other.stop(Signal::KILL).await;
    let clean_epoch = marked_epoch(&node);
    assert!(clean_epoch >= Some(0));
    let stop_without_quorum = async |node: &mut Process, signal| {
        node.start();
        node.until_response("/health", 503, "waiting for the controller").await;
        node.stop(signal).await;
    };

    stop_without_quorum(&mut node, Signal::TERM).await;
    assert_eq!(marked_epoch(&node), clean_epoch);

    // With a quorum, it must still not register.
    other.start();
    let hang = Rule::new("hang", Effect::Hang).on([Operation::Open]).at("**/t-0/*.log");
    node.disk.faults().add(hang).unwrap();
    node.start();
    until("it loads the log", async || node.disk.faults().wait_for_hits("hang", 1, Duration::ZERO)).await;
    node.signal(Signal::TERM);
    node.until_logged(&["signal during start-up"]).await;
    node.disk.faults().clear();
    until("the process exits", async || node.has_exited()).await;
    assert_eq!(marked_epoch(&node), clean_epoch);

    other.stop(Signal::KILL).await;
    stop_without_quorum(&mut node, Signal::KILL).await;
    stop_without_quorum(&mut node, Signal::TERM).await;
    assert_eq!(marked_epoch(&node), Some(-1));
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_does_not_wait_for_a_replica_that_is_down() {
    let settings = [("KAFKA_CONTROLLED_SHUTDOWN_WAIT_MS", "3600000"), ("KAFKA_MIN_INSYNC_REPLICAS", "2")];
    let mut nodes = started([BOTH, "broker", "broker"], &settings).await;
    create_topic(&nodes[0], "t", 3).await;
    nodes[2].stop(Signal::KILL).await;
    nodes[1]
        .until_status("the partition is at its minimum", |status| has_problem(status, "at-min-isr"))
        .await;
    nodes[1].stop(Signal::TERM).await;
    assert!(!nodes[1].log().contains("delaying shutdown"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_formats_a_replaced_volume_on_request() {
    let [mut node] = cluster([BOTH], &[("CLUSTER_ID", "AAECAwQFBgcICQoLDA0ODw")]);
    let second = node.disk.path().join("second");
    node.set(&[("KAFKA_LOG_DIRS", &format!("{},{}", node.data().display(), second.display()))]);
    node.start();
    node.until_ready().await;
    node.stop(Signal::TERM).await;

    fs::remove_dir_all(&second).unwrap();
    fs::create_dir(&second).unwrap();
    node.set(&[("CLUSTER_ID", "")]);
    let output = node.run(&["container"]).await;
    let said = [output.stdout, output.stderr].concat();
    assert!(String::from_utf8(said).unwrap().contains("plimsoll container -- --ignore-formatted"));
    node.spawn(&["container", "--", "--ignore-formatted"]);
    node.until_ready().await;
    assert!(fs::read_to_string(second.join("meta.properties")).unwrap().contains("AAECAwQFBgcICQoLDA0ODw"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_images_metrics_listener_applies_only_if_the_mounted_file_has_none() {
    let [mut node] = cluster([BOTH], &[]);
    let host = node.host.clone();
    node.variables.retain(|(name, _)| name != "KAFKA_METRICS_LISTENER");
    node.set(&[("PLIMSOLL_DEFAULT_METRICS_LISTENER", &format!("{host}:9404"))]);
    node.start();
    node.until_ready().await;
    node.stop(Signal::TERM).await;

    node.set(&[("PLIMSOLL_DEFAULT_METRICS_LISTENER", &format!("{host}:9405"))]);
    fs::write(node.home.path().join("server.properties"), format!("metrics.listener={host}:9404")).unwrap();
    node.start();
    node.until_ready().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledged_trim_survives_a_kill() {
    use kafka_protocol::messages::DeleteRecordsRequest;
    use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

    use crate::monitoring::requests::{create, fetch, name, produce_until};

    let [mut node] = started([BOTH], &[]).await;
    let client = node.client().await;
    let id = create(&client, "t", &[1], &[]).await;
    produce_until(&client, id, 10, 0).await;
    let partitions = vec![DeleteRecordsPartition::default().with_offset(5)];
    let topic = DeleteRecordsTopic::default().with_name(name("t")).with_partitions(partitions);
    let response = client.call(DeleteRecordsRequest::default().with_topics(vec![topic])).await.unwrap();
    node.stop(Signal::KILL).await;
    assert_eq!(response.topics[0].partitions[0].low_watermark, 5);

    node.start();
    node.until_ready().await;
    let client = node.client().await;
    until("it leads", async || fetch(&client, id, 5).await.0 == 0).await;
    assert_eq!(fetch(&client, id, 0).await.0, 1, "offset 0 is not out of range");
}
