//! Voters can be added and removed through any broker, and an invalid request never stops the quorum.

use std::process::Command;

use crate::cluster::{Cluster, until};
use broker::config;
use broker::node::Node;
use kafka_protocol::ResponseError::{self, InconsistentClusterId, InvalidRequest, RequestTimedOut};
use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use storage::MetaProperties;
use tempfile::TempDir;
use wire::ids::random_uuid;

/// The id of the broker to which the tests send their requests. Its configuration lists only controller 1.
const VIA: i32 = 2;

/// A running controller that is not a voter yet, with the request that adds it to the quorum.
struct Newcomer {
    node: Node,
    request: AddRaftVoterRequest,
    _folder: TempDir,
}

async fn newcomer(cluster_id: &str, id: i32) -> Newcomer {
    let folder = tempfile::tempdir().unwrap();
    let (file, data) = (folder.path().join("server.properties"), folder.path().join("data"));
    let text = format!(
        "process.roles=controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.bootstrap.servers=127.0.0.1:1\nlisteners=CONTROLLER://127.0.0.1:0\nlog.dirs={}\n",
        data.display()
    );
    std::fs::write(&file, text).unwrap();
    let mut format = Command::new(env!("CARGO_BIN_EXE_plimsoll"));
    format.args(["format", "--no-initial-controllers", "-t", cluster_id, "-c"]).arg(&file);
    assert!(format.status().unwrap().success());
    let node = Node::start(config::load(&file, &[]).unwrap()).await.unwrap();
    let listener = Listener::default().with_name("CONTROLLER".into()).with_host("127.0.0.1".into());
    let request = AddRaftVoterRequest::default()
        .with_voter_id(id)
        .with_voter_directory_id(MetaProperties::read(&data).unwrap().unwrap().directory_id.unwrap().0)
        .with_listeners(vec![listener.with_port(node.addresses()[0].1.port())])
        .with_timeout_ms(30_000);
    Newcomer { node, request, _folder: folder }
}

fn id_of(cluster: &Cluster) -> String {
    MetaProperties::read(cluster.members[0].disk.path()).unwrap().unwrap().cluster_id
}

async fn add(cluster: &Cluster, request: &AddRaftVoterRequest) -> Option<ResponseError> {
    ResponseError::try_from_code(cluster.client(VIA).await.call(request.clone()).await.unwrap().error_code)
}

async fn remove(cluster: &Cluster, id: i32) -> Option<ResponseError> {
    let request = RemoveRaftVoterRequest::default().with_voter_id(id);
    let mut error = None;
    // Retry on `NOT_CONTROLLER`, as Kafka's admin client does. If the voter to remove is the leader, it resigns
    // first, and the next leader must handle the request.
    until("a controller decides", async || {
        let response = cluster.client(VIA).await.call(request.clone()).await.unwrap();
        error = ResponseError::try_from_code(response.error_code);
        error != Some(ResponseError::NotController)
    })
    .await;
    error
}

/// `AddRaftVoter` must reject an unreachable second voter. A quorum of two needs both voters to commit, so it could
/// never commit again, not even to remove that voter.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_controller_that_is_named_and_runs_is_added() {
    let cluster = Cluster::start(2).await;
    let (ours, dead) = (newcomer(&id_of(&cluster), 7).await, newcomer(&id_of(&cluster), 7).await);
    let foreign = newcomer("another", 7).await;
    dead.node.stop().await;
    let mistakes = [
        ("dead", dead.request, RequestTimedOut),
        ("foreign", foreign.request, RequestTimedOut),
        ("id", ours.request.clone().with_voter_id(8), RequestTimedOut),
        ("directory", ours.request.clone().with_voter_directory_id(random_uuid()), RequestTimedOut),
        ("cluster", ours.request.clone().with_cluster_id(Some("another".into())), InconsistentClusterId),
        ("negative", ours.request.clone().with_voter_id(-7), InvalidRequest),
    ];
    for (mistake, request, error) in mistakes {
        assert_eq!(add(&cluster, &request.with_timeout_ms(500)).await, Some(error), "{mistake}");
        cluster.create_topic(mistake, 1).await;
    }
    assert_eq!(add(&cluster, &ours.request).await, None);
    assert_eq!(add(&cluster, &ours.request).await, Some(ResponseError::DuplicateVoter));
    cluster.stop().await;
    ours.node.stop().await;
    foreign.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_needed_for_a_live_majority_is_not_removed() {
    let cluster = Cluster::start(2).await;
    let (living, dead) = (newcomer(&id_of(&cluster), 7).await, newcomer(&id_of(&cluster), 8).await);
    assert_eq!((add(&cluster, &living.request).await, add(&cluster, &dead.request).await), (None, None));
    dead.node.stop().await;
    assert_eq!(remove(&cluster, 7).await, Some(InvalidRequest));
    assert_eq!((remove(&cluster, 8).await, remove(&cluster, 7).await), (None, None));
    assert_eq!(remove(&cluster, 1).await, Some(InvalidRequest));
    living.node.stop().await;
    cluster.create_topic("t", 1).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_follow_a_quorum_whose_every_controller_was_replaced() {
    let cluster = Cluster::start(2).await;
    let successor = newcomer(&id_of(&cluster), 7).await;
    assert_eq!(add(&cluster, &successor.request).await, None);
    cluster.create_topic("before", 2).await;
    for broker in 1..=2 {
        until("the brokers have heard of it", async || cluster.partition("before", broker).await.is_some())
            .await;
    }
    assert_eq!(remove(&cluster, 1).await, None);
    cluster.create_topic("after", 2).await;
    cluster.produce_until_accepted("after", "first", 100).await;
    cluster.stop().await;
    successor.node.stop().await;
}
