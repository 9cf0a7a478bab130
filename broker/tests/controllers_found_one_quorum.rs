//! Controllers formatted with `plimsoll format --initial-controllers` form one quorum. A further controller joins
//! only once it is added, and a controller that changes its address stays reachable.

use std::path::Path;
use std::process::Command;

use crate::cluster::until;
use broker::config;
use broker::node::Node;
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::{AddRaftVoterRequest, DescribeClusterRequest};
use kafka_protocol::protocol::StrBytes;
use wire::client::Client;
use wire::ids::{random_uuid, uuid_to_string};

const PORT: u16 = 9093;

/// Formats and starts a controller on an address of its own, which no other test has.
async fn start(folder: &Path, hosts: &[String], id: usize, flags: &[&str]) -> Node {
    let (file, host) = (folder.join(format!("{id}.properties")), &hosts[id]);
    let text = format!(
        "process.roles=controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.bootstrap.servers={}:{PORT}\nlisteners=CONTROLLER://{host}:{PORT}\nlog.dirs={}/{id}\n",
        hosts[1],
        folder.display()
    );
    std::fs::write(&file, text).unwrap();
    let mut format = Command::new(env!("CARGO_BIN_EXE_plimsoll"));
    let status = format.args(["format", "-t", "test", "-c"]).arg(&file).args(flags).status().unwrap();
    assert!(status.success());
    Node::start(config::load(&file, &[]).unwrap()).await.unwrap()
}

/// Sends DescribeCluster to the controller at `host`, and returns the leader's id and all controller ids.
async fn quorum(host: &str) -> (i32, Vec<i32>) {
    let client = Client::connect((host, PORT), "test").await.unwrap();
    let answer = client.call(DescribeClusterRequest::default().with_endpoint_type(2)).await.unwrap();
    let mut ids: Vec<i32> = answer.brokers.iter().map(|broker| broker.broker_id.0).collect();
    ids.sort_unstable();
    (answer.controller_id.0, ids)
}

#[tokio::test(flavor = "multi_thread")]
async fn controllers_found_one_quorum() {
    let folder = tempfile::tempdir().unwrap();
    let [a, b, ..] = *random_uuid().as_bytes();
    let hosts: Vec<String> = (0..=5).map(|id| format!("127.{}.{b}.{}", a.max(1), id + 1)).collect();
    let voter = |id: usize| format!("{id}@{}:{PORT}:{}", hosts[id], uuid_to_string(random_uuid()));
    let voters = (1..=3).map(voter).collect::<Vec<_>>().join(",");
    let mut nodes = vec![start(folder.path(), &hosts, 4, &["--no-initial-controllers"]).await];
    for id in 1..=3 {
        nodes.push(start(folder.path(), &hosts, id, &["--initial-controllers", &voters]).await);
    }
    until("all three follow one leader", async || {
        let (leader, voters) = quorum(&hosts[1]).await;
        let same = (leader, voters.clone());
        leader > 0
            && voters == [1, 2, 3]
            && quorum(&hosts[2]).await == same
            && quorum(&hosts[3]).await == same
    })
    .await;
    assert_eq!(quorum(&hosts[4]).await, (-1, vec![]));

    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let listener =
        Listener::default().with_name(text("CONTROLLER")).with_host(text(&hosts[4])).with_port(PORT);
    let request = AddRaftVoterRequest::default()
        .with_voter_id(4)
        .with_timeout_ms(30_000)
        .with_listeners(vec![listener]);
    until("the fourth is added", async || {
        let (leader, _) = quorum(&hosts[1]).await;
        let Ok(leader) = usize::try_from(leader) else { return false };
        let client = Client::connect((hosts[leader].as_str(), PORT), "test").await.unwrap();
        client.call(request.clone()).await.unwrap();
        quorum(&hosts[4]).await.1 == [1, 2, 3, 4]
    })
    .await;

    // Restart the third controller at a new address, which it must announce to the quorum itself.
    nodes.remove(3).stop().await;
    let file = folder.path().join("3.properties");
    let moved = std::fs::read_to_string(&file).unwrap().replace(&hosts[3], &hosts[5]);
    std::fs::write(&file, moved).unwrap();
    nodes.push(Node::start(config::load(&file, &[]).unwrap()).await.unwrap());
    until("the others know where the third is", async || {
        let client = Client::connect((hosts[1].as_str(), PORT), "test").await.unwrap();
        let answer = client.call(DescribeClusterRequest::default().with_endpoint_type(2)).await.unwrap();
        answer.brokers.iter().any(|broker| broker.broker_id.0 == 3 && *broker.host == *hosts[5])
    })
    .await;
    until("it follows the same leader", async || {
        let (leader, voters) = quorum(&hosts[5]).await;
        leader > 0 && voters == [1, 2, 3, 4] && quorum(&hosts[1]).await.0 == leader
    })
    .await;
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test]
async fn a_controller_founds_nothing_beside_apache_kafkas_log() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("server.properties");
    let text = format!(
        "process.roles=controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.voters=1@127.0.0.1:0\nlisteners=CONTROLLER://127.0.0.1:0\nlog.dirs={}/data\n",
        folder.path().display()
    );
    std::fs::write(&file, text).unwrap();
    let mut format = Command::new(env!("CARGO_BIN_EXE_plimsoll"));
    assert!(format.args(["format", "-t", "test", "-c"]).arg(&file).status().unwrap().success());
    let log = folder.path().join("data/__cluster_metadata-0/00000000000000000000.log");
    std::fs::create_dir_all(log.parent().unwrap()).unwrap();
    std::fs::write(&log, "records").unwrap();

    let refused = Node::start(config::load(&file, &[]).unwrap()).await.unwrap_err();

    assert!(refused.to_string().contains("the metadata log of an Apache Kafka controller"), "{refused}");
}
