//! A quorum whose voters are found through `controller.quorum.bootstrap.servers`.

use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use wire::ids::DirectoryId;

use super::{BOTH, create_topic, has_problem};
use crate::monitoring::process::{Process, cluster};

fn servers(nodes: &[Process]) -> String {
    Vec::from_iter(nodes.iter().map(|node| format!("{}:9093", node.host))).join(",")
}

async fn started() -> [Process; 3] {
    let mut nodes = cluster([BOTH; 3], &[("KAFKA_BROKER_HEARTBEAT_INTERVAL_MS", "300")]);
    let voter = |(id, node): (i32, &Process)| format!("{id}@{}:9093:{}", node.host, DirectoryId::random());
    let voters = format!("--initial-controllers={}", Vec::from_iter((1..).zip(&nodes).map(voter)).join(","));
    let servers = servers(&nodes);
    for node in &mut nodes {
        node.variables.retain(|(name, _)| name != "KAFKA_CONTROLLER_QUORUM_VOTERS");
        node.set(&[
            ("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", &servers),
            ("KAFKA_BROKER_SESSION_TIMEOUT_MS", "7000"),
        ]);
        node.spawn(&["container", "--", &voters]);
    }
    until_healthy(&nodes).await;
    create_topic(&nodes[0], "before", 3).await;
    nodes
}

async fn until_healthy(nodes: &[Process]) {
    for node in nodes {
        node.until_response("/health", 200, "ok").await;
    }
    nodes[0].until_status("all is well", |status| status["healthy"] == true).await;
}

/// Clones `node` to a new address, with a copy of its data directory and the same bootstrap servers.
fn copy_of(node: &Process, is_running: bool) -> Process {
    let mut copy = Process::new();
    is_running.then(|| node.signal(Signal::STOP));
    assert!(Command::new("cp").arg("-a").arg(node.data()).arg(copy.data()).status().unwrap().success());
    is_running.then(|| node.signal(Signal::CONT));

    copy.variables = node.variables.clone();
    let (host, data) = (copy.host.clone(), copy.data());
    copy.set(&[
        ("KAFKA_LISTENERS", &format!("PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093")),
        ("KAFKA_METRICS_LISTENER", &format!("{host}:9404")),
        ("KAFKA_LOG_DIRS", data.to_str().unwrap()),
    ]);
    copy
}

/// Copies the nodes one after the other.
async fn back_up(nodes: &[Process; 3]) -> [Process; 3] {
    let copies = nodes.each_ref().map(|node| copy_of(node, true));

    // Each node was paused while it was copied, which may have caused an election. Create a topic to wait until the
    // quorum can commit again.
    create_topic(&nodes[0], "only-original", 3).await;
    until_healthy(nodes).await;
    copies
}

fn start_together(nodes: &mut [Process]) {
    let servers = servers(nodes);
    start_together_with(nodes, &servers);
}

fn start_together_with(nodes: &mut [Process], servers: &str) {
    for node in nodes {
        node.set(&[("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", servers)]);
        node.start();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_voters_move_one_at_a_time_and_all_at_once() {
    let mut nodes = started().await;
    for index in 0..3 {
        nodes[index].stop(Signal::TERM).await;
        create_topic(&nodes[(index + 1) % 3], &format!("without-{index}"), 1).await;
        let servers = servers(&nodes);
        nodes[index] = copy_of(&nodes[index], false);
        nodes[index].set(&[("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", &servers)]);
        nodes[index].start();
        until_healthy(&nodes).await;
    }

    for node in &mut nodes {
        node.stop(Signal::KILL).await;
    }
    let mut moved = nodes.each_ref().map(|node| copy_of(node, false));
    start_together(&mut moved);
    until_healthy(&moved).await;
    moved[0].until_status("the topics are there", |status| status["partitions"]["topics"] == 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_running_node_is_reported_and_takes_no_place() {
    let mut nodes = started().await;
    let mut copy = copy_of(&nodes[1], true);
    copy.start();
    copy.until_response("/health", 503, "this broker stays out").await;
    let is_reported = |status: &_| {
        has_problem(status, "two processes claim to be broker 2")
            && has_problem(status, "two processes claim to be controller 2")
    };
    nodes[0].until_status("both conflicts are reported", is_reported).await;
    nodes[0].until_response("/health", 503, "two processes claim").await;
    nodes[1].until_ready().await;

    nodes[1].stop(Signal::KILL).await;
    let status = nodes[0]
        .until_status("the original is fenced", |status| status["brokers"][1]["fenced"] == true)
        .await;
    assert_eq!(status["brokers"][1]["address"], nodes[1].address());
    nodes[1].start();
    nodes[1].until_ready().await;

    // Kill another voter, so that a commit succeeds only if the quorum still reaches the original node, not its
    // copy.
    nodes[2].stop(Signal::KILL).await;
    create_topic(&nodes[0], "after", 2).await;
    assert_eq!(copy.get("/health/ready").await.unwrap().0, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_starts_beside_its_cluster() {
    let nodes = started().await;
    let mut restored = back_up(&nodes).await;
    let before = nodes[0].until_status("the replicas are in sync", |status| status["healthy"] == true).await;
    start_together(&mut restored);
    until_healthy(&restored).await;
    create_topic(&restored[0], "only-restored", 3).await;
    restored[0].until_status("it has both topics", |status| status["partitions"]["topics"] == 2).await;

    let after =
        nodes[0].until_status("the original responds", |status| status["quorum"]["error"].is_null()).await;
    assert_eq!(after["partitions"]["topics"], 2);
    assert_eq!(after["quorum"]["epoch"], before["quorum"]["epoch"]);
    for (broker, node) in after["brokers"].as_array().unwrap().iter().zip(&nodes) {
        assert_eq!((&broker["address"], &broker["fenced"]), (&node.address().into(), &false.into()));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_backup_starts_although_an_election_fell_between_its_snapshots() {
    let mut nodes = started().await;
    let [first, second] = [0, 1].map(|index| copy_of(&nodes[index], true));
    // Force an election before the third node is copied, by restarting each node in turn. One of them must be the
    // leader.
    for index in 0..3 {
        nodes[index].stop(Signal::TERM).await;
        create_topic(&nodes[(index + 1) % 3], &format!("only-original-{index}"), 1).await;
        nodes[index].start();
        until_healthy(&nodes).await;
    }
    let mut restored = [first, second, copy_of(&nodes[2], true)];
    drop(nodes);

    let servers = servers(&restored);
    start_together_with(&mut restored[..2], &servers);
    restored[0].until_response("/health/ready", 200, "").await;
    create_topic(&restored[0], "only-restored", 1).await;
    start_together_with(&mut restored[2..], &servers);
    restored[2].until_response("/health/ready", 200, "").await;

    // Stop the first node, so that a commit needs the third. This checks that the third node has joined the restored
    // quorum, even though its disk was copied after the election.
    restored[0].stop(Signal::TERM).await;
    create_topic(&restored[2], "without-first", 1).await;
    restored[2]
        .until_status("it has the restored topics", |status| status["partitions"]["topics"] == 3)
        .await;
    let files = std::fs::read_dir(restored[2].data().join("__cluster_metadata-0")).unwrap();
    assert!(files.flatten().any(|file| file.file_name().to_string_lossy().starts_with("damaged-")));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn long_a_restored_node_does_not_join_the_original_cluster_in_place_of_one_that_is_down() {
    let mut nodes = started().await;
    let mut restored = back_up(&nodes).await;
    nodes[2].stop(Signal::KILL).await;
    let servers = servers(&restored);
    restored[2].set(&[("KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", &servers)]);
    restored[2].start();
    let is_missed = |status: &_| has_problem(status, "controller 3 does not respond");
    nodes[0].until_status("the original misses its third voter", is_missed).await;

    start_together_with(&mut restored[..2], &servers);
    until_healthy(&restored).await;
    let status = nodes[0].until_status("it still does", is_missed).await;
    assert_eq!(status["brokers"][2]["address"], nodes[2].address());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_controller_keeps_its_place() {
    let nodes = started().await;
    nodes[2].signal(Signal::STOP);
    let mut copy = copy_of(&nodes[2], false);
    copy.start();
    // Wait until the other controllers' requests to the paused controller have timed out.
    tokio::time::sleep(Duration::from_secs(4)).await;
    nodes[2].signal(Signal::CONT);
    copy.until_response("/health", 503, "stays out of the quorum").await;
    drop(copy);
    until_healthy(&nodes).await;
}
