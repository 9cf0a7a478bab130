//! Tests that a broker keeps its session and its directories when its requests to the controller are slow, refused or
//! late.

use std::time::Duration;

use kafka_protocol::messages::broker_registration_request::Feature;
use kafka_protocol::messages::{ApiKey, BrokerHeartbeatRequest, BrokerRegistrationRequest, MetadataRequest};
use quotafs::QuotaDir;
use quotafs::fault::{Effect, ErrorNumber, Only, Operation, Rule};
use rustix::io::Errno;
use rustix::process::Signal;
use storage::MetaProperties;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use wire::client::Client;

use super::MIB;
use super::requests::*;
use crate::frames::read_frame;
use crate::monitoring::process::{Process, cluster, started};
use crate::wait::until;

/// The default of `broker.session.timeout.ms`.
const SESSION_TIMEOUT: Duration = Duration::from_secs(9);

/// Starts a controller and a broker with a second log directory on `disk`. Each directory has one partition of `t`.
async fn with_two_directories(disk: &QuotaDir) -> [Process; 2] {
    let [mut controller, mut broker] = cluster(["controller", "broker"], &[]);
    let directories = format!("{},{}", broker.data().display(), disk.path().join("data").display());
    broker.set(&[("KAFKA_LOG_DIRS", &directories)]);
    controller.start();
    broker.start();
    broker.until_ready().await;
    create(&broker, "t", 2, &[]).await.unwrap();
    until_produced(&broker, "t").await;
    [controller, broker]
}

fn identity(broker: &Process) -> MetaProperties {
    MetaProperties::read(&broker.data()).unwrap().unwrap()
}

async fn connect(controller: &Process) -> Client {
    Client::connect(format!("{}:9093", controller.host), "the-client").await.unwrap()
}

fn slow_syncs(delay_ms: u64) -> Rule {
    Rule::new("slow", Effect::DelayMs(delay_ms)).on([Operation::Fsync, Operation::Fdatasync])
}

/// The leader epochs of the partitions that are online.
async fn leader_epochs(broker: &Process) -> Vec<i32> {
    let response = broker.client().await.call(MetadataRequest::default().with_topics(None)).await.unwrap();
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .filter(|it| it.leader_id.0 >= 0 && it.offline_replicas.is_empty())
        .map(|it| it.leader_epoch)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_keeps_its_session_while_a_slow_controller_opens_its_reserve() {
    let [controller, broker] = started(["controller", "broker"], &[]).await;
    create(&broker, "t", 1, &[]).await.unwrap();
    until_produced(&broker, "t").await;
    let epochs = leader_epochs(&broker).await;

    // The requests time out for longer than a session, which the controller extends only once.
    controller.disk.faults().add(slow_syncs(5500).only(Only { hits: Some(3), ..Only::default() })).unwrap();
    broker.fill();
    assert_ne!(produce(&broker, "t", 100_000).await, 0);
    let is_slow = async || controller.disk.faults().wait_for_hits("slow", 3, Duration::ZERO);
    until("the last slow sync has begun", is_slow).await;

    command(&broker, "config set topic/t segment.ms=100000000 --yes").await;
    assert!(!controller.log().contains("fencing broker"));
    assert_eq!(leader_epochs(&broker).await, epochs);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_registers_although_a_commit_takes_longer_than_it_waits() {
    let [mut controller, mut broker] = cluster(["controller", "broker"], &[]);
    controller.start();
    controller.until_ready().await;
    // A commit takes two syncs.
    controller.disk.faults().add(slow_syncs(2600)).unwrap();
    broker.start();
    broker.until_logged(&["from=Registering to=Fenced"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_commits_although_a_sync_takes_longer_than_the_pause_between_probes() {
    // The disk is probed four times within this timeout.
    let [controller, broker] =
        started(["controller", "broker"], &[("KAFKA_LOG_DIR_STALL_TIMEOUT_MS", "10000")]).await;
    controller.disk.faults().add(slow_syncs(2800)).unwrap();
    until("a probe has begun", async || controller.disk.faults().wait_for_hits("slow", 2, Duration::ZERO))
        .await;
    command(&broker, "topic create t --timeout 1m").await;
}

/// Forwards a connection. While `dropped` has a number, it drops registrations and counts them there.
async fn relay(
    mut broker: TcpStream,
    controller: String,
    dropped: watch::Sender<Option<u32>>,
) -> std::io::Result<u64> {
    let mut controller = TcpStream::connect(controller).await?;
    let ((mut requests, mut to_broker), (mut responses, mut to_controller)) =
        (broker.split(), controller.split());
    let forward = async {
        loop {
            let request = read_frame(&mut requests).await?;
            let is_registration = request[4..6] == (ApiKey::BrokerRegistration as i16).to_be_bytes();
            if is_registration && dropped.borrow().is_some() {
                dropped.send_modify(|count| *count = count.map(|it| it + 1));
                continue;
            }
            to_controller.write_all(&request).await?;
        }
    };
    tokio::select! {
        ended = forward => ended,
        ended = tokio::io::copy(&mut responses, &mut to_broker) => ended,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_go_on_while_a_registration_waits() {
    // The session is shorter than the timeout of a request.
    let times = [("KAFKA_BROKER_SESSION_TIMEOUT_MS", "4500"), ("KAFKA_BROKER_HEARTBEAT_INTERVAL_MS", "200")];
    let [mut controller, mut broker] = cluster(["controller", "broker"], &times);
    let listener = TcpListener::bind((controller.host.as_str(), 0)).await.unwrap();
    broker.set(&[("KAFKA_CONTROLLER_QUORUM_VOTERS", &format!("1@{}", listener.local_addr().unwrap()))]);
    let (address, dropped) = (format!("{}:9093", controller.host), watch::Sender::new(None));
    let counter = dropped.clone();
    let accepting = tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            tokio::spawn(relay(connection, address.clone(), counter.clone()));
        }
    });
    controller.start();
    broker.start();
    broker.until_ready().await;
    create(&broker, "t", 1, &[]).await.unwrap();
    until_produced(&broker, "t").await;

    dropped.send_replace(Some(0));
    broker.fill();
    assert_ne!(produce(&broker, "t", 100_000).await, 0);
    until("a registration has timed out", async || *dropped.borrow() >= Some(2)).await;
    assert!(!controller.log().contains("fencing broker"));
    accepting.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_whose_reserve_is_refused_serves_its_other_directory() {
    let disk = QuotaDir::builder().quota(64 * MIB).build().unwrap();
    let [controller, broker] = with_two_directories(&disk).await;
    let id = identity(&broker).directory_id.unwrap();
    let features = metadata::SUPPORTED_FEATURES.iter().map(|(name, levels)| {
        Feature::default()
            .with_name((*name).into())
            .with_min_supported_version(*levels.start())
            .with_max_supported_version(*levels.end())
    });
    let other = BrokerRegistrationRequest::default()
        .with_broker_id(9.into())
        .with_cluster_id(identity(&broker).cluster_id.into())
        .with_features(features.collect())
        .with_log_dirs(vec![id.reserve().0]);
    assert_eq!(connect(&controller).await.call(other).await.unwrap().error_code, 0);

    broker.fill();
    let request = async |partition| produce_to(&broker, "t", partition, 100_000).await;
    until("the directory is full", async || request(0).await != 0 || request(1).await != 0).await;
    tokio::time::sleep(SESSION_TIMEOUT + Duration::from_secs(2)).await;

    assert!(!controller.log().contains("session expired broker=2"));
    assert_eq!(leader_epochs(&broker).await.len(), 1);
    assert!(request(0).await == 0 || request(1).await == 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_returns_after_a_late_heartbeat_has_reported_it_offline() {
    let disk = QuotaDir::builder().quota(64 * MIB).build().unwrap();
    let [controller, broker] = with_two_directories(&disk).await;
    let before = leader_epochs(&broker).await;
    let id = identity(&broker).directory_id.unwrap();

    // The broker epoch is an offset of the metadata log. The controller refuses all others.
    let client = connect(&controller).await;
    let late = BrokerHeartbeatRequest::default().with_broker_id(2.into()).with_offline_log_dirs(vec![id.0]);
    let mut epoch = 0;
    while client.call(late.clone().with_broker_epoch(epoch)).await.unwrap().error_code != 0 {
        epoch += 1;
        assert!(epoch < 1000);
    }
    until("both partitions are online again", async || {
        let epochs = leader_epochs(&broker).await;
        epochs.len() == 2 && epochs != before
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_controller_stops_listing_a_silent_broker_whose_disk_has_failed() {
    let [mut controller, failed, other] = started(["controller", "broker", "broker"], &[]).await;
    command(&other, "topic create t --replicas 2").await;
    until_produced(&failed, "t").await;
    failed.disk.faults().add(Rule::new("broken", Effect::Errno(ErrorNumber(Errno::IO)))).unwrap();
    assert_ne!(produce(&failed, "t", 1000).await, 0);
    failed.until_logged(&["from=Serving to=Fenced"]).await;
    let client = other.client().await;
    let listed = async || client.call(MetadataRequest::default()).await.unwrap().brokers.len();
    // A broker that knows a later topic also knows of the fencing.
    command(&other, "topic create later --replicas 3").await;
    until_produced(&other, "later").await;
    until("the failed broker is listed", async || listed().await == 2).await;

    controller.stop(Signal::KILL).await;
    failed.signal(Signal::STOP);
    controller.start();
    until("clients are no longer sent to it", async || listed().await == 1).await;
}
