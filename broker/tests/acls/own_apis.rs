//! The APIs and extensions that Apache Kafka does not have.

use std::net::SocketAddr;

use broker::api::broker::Broker;
use broker::api::broker::log_dirs::{DropDamagedRequest, LogDirsReportRequest, RestoreLogDirsRequest};
use broker::network::Service as _;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use metadata::controller::Adoption;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use wire::ids::{LeaderEpoch, TopicId};

use super::*;

const OWN_KEYS_FROM: i16 = 10_000;

/// Sends one of Plimsoll's own requests. Returns the response, or `None` if the connection is closed.
async fn call(address: SocketAddr, key: i16, body: &str) -> Option<String> {
    let request = [&key.to_be_bytes()[..], &[0; 8], body.as_bytes()].concat();
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_u32(request.len().try_into().unwrap()).await.unwrap();
    stream.write_all(&request).await.unwrap();
    let mut response = vec![0; stream.read_u32().await.ok()? as usize];
    stream.read_exact(&mut response).await.unwrap();
    Some(String::from_utf8_lossy(&response[4..]).into_owned())
}

/// Sends `body` to each Plimsoll-specific API, and returns the names of those that deny authorization.
async fn refusing(address: SocketAddr, body: &str) -> Vec<&'static str> {
    let mut names = Vec::new();
    for api in Broker::APIS.iter().filter(|api| api.key >= OWN_KEYS_FROM) {
        if call(address, api.key, body).await.unwrap().contains("not authorized") {
            names.push(api.name());
        }
    }
    names.sort_unstable();
    names
}

async fn adopt(client: &Client) -> i16 {
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(vec![1.into()]);
    let topic = CreatableTopic::default().with_name(one_node::text("old")).with_assignments(vec![assignment]);
    let topic = Adoption { topic_id: TopicId::random(), leader_epoch: LeaderEpoch(1) }.attach(topic);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_validate_only(true);
    client.call(request).await.unwrap().topics[0].error_code
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_need_describe_and_changes_need_alter_on_the_cluster() {
    let directory = tempfile::tempdir().unwrap();
    one_node::format(directory.path());
    let (node, client) = one_node::start_with(directory.path(), &AUTHORIZER).await;
    let address = node.addresses()[0].1;
    let report = async || client.call(LogDirsReportRequest::default()).await.unwrap().read();

    create(
        &client,
        vec![
            acl(Allow, Operation::All, Resource::CLUSTER),
            acl(Deny, Operation::Describe, Resource::CLUSTER),
        ],
    )
    .await;
    until("the report is refused", async || report().await.is_err()).await;
    assert_eq!(report().await.unwrap_err().to_string(), "not authorized: this needs Describe on the cluster");
    assert_eq!(refusing(address, r#""list""#).await, ["LogDirsReport", "Pressure", "Strays", "Usage"]);
    assert_eq!(adopt(&client).await, 0);

    assert_eq!(delete_all(&client, Deny).await, Ok(1));
    create(&client, vec![acl(Deny, Operation::Alter, Resource::CLUSTER)]).await;
    await_acls(&client, 2).await;
    let deletion = r#"{"delete":{"path":"t-0"}}"#;
    assert_eq!(
        refusing(address, deletion).await,
        ["ConfirmRemoval", "DropDamaged", "RestoreLogDirs", "Strays"]
    );
    let restored = client.call(RestoreLogDirsRequest::default()).await.unwrap().read();
    assert!(restored.unwrap_err().to_string().contains("needs Alter"));
    let dropped = client.call(DropDamagedRequest::new("t-0", true)).await.unwrap().read();
    assert!(dropped.unwrap_err().to_string().contains("needs Alter"));
    assert_eq!(adopt(&client).await, ResponseError::ClusterAuthorizationFailed.code());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quorum_requests_need_cluster_action() {
    const QUORUM_CALL: i16 = 10_000;
    let directory = tempfile::tempdir().unwrap();
    one_node::format(directory.path());
    let settings = [AUTHORIZER[0], AUTHORIZER[1], ("controlled.shutdown.enable", "false")];
    let (node, client) = one_node::start_with(directory.path(), &settings).await;
    let controller = node.addresses()[1].1;
    // Send a quorum request whose destination is all zeros: well-formed, but addressed to no controller.
    let request = "\0".repeat(28);
    assert_eq!(call(controller, QUORUM_CALL, &request).await.as_deref(), Some(""));

    let acls = vec![acl(Allow, Operation::Alter, Resource::CLUSTER)];
    create(&Client::connect(controller, "test").await.unwrap(), acls).await;
    assert_eq!(call(controller, QUORUM_CALL, &request).await, None);
    drop(client);
    node.stop().await;
}
