//! Three nodes with TLS and SASL on every connection between them.

use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;

use super::authority::Authority;
use super::server::{PLAIN, Server, create_topic, free_address, produce, topic, until};

#[tokio::test]
async fn a_secured_cluster_replicates_across_re_authentications() {
    const SESSION: Duration = Duration::from_secs(6);
    let authority = Authority::new("ca");
    let controllers = [(); 3].map(|()| free_address());
    let voters: Vec<_> = controllers.iter().zip(1..).map(|(address, id)| format!("{id}@{address}")).collect();
    let mut servers = Vec::new();
    for (address, id) in controllers.iter().zip(1..) {
        let properties = format!(
            "{PLAIN}{}
             node.id={id}
             listeners=CLIENTS://127.0.0.1:0,TESTS://127.0.0.1:0,CONTROLLER://{address}
             listener.security.protocol.map=CLIENTS:SASL_SSL,TESTS:SSL,CONTROLLER:SASL_SSL
             listener.name.controller.ssl.client.auth=required
             sasl.mechanism.controller.protocol=PLAIN
             controller.quorum.voters={}
             connections.max.reauth.ms={}
             min.insync.replicas=3",
            PLAIN.replace("clients", "controller"),
            voters.join(","),
            SESSION.as_millis(),
        );
        let mut server = Server::new(&authority, &properties).await;
        server.spawn();
        servers.push(server);
    }

    let mut clients = Vec::new();
    for server in &servers {
        clients.push(authority.connect(&server.address("TESTS").await, None).await.unwrap().0);
    }
    let request = MetadataRequest::default()
        .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic()))]));
    let describe =
        async || clients[0].call(request.clone().with_allow_auto_topic_creation(false)).await.unwrap();
    until("all brokers are known", async || (describe().await.brokers.len() == 3).then_some(())).await;
    create_topic(&clients[0], 3).await;

    let replicate = async || {
        let leader = describe().await.topics[0].partitions.first()?.leader_id.0;
        produce(clients.get(usize::try_from(leader - 1).ok()?)?, b"value").await.then_some(())
    };
    until("all three replicas have a record", &replicate).await;
    tokio::time::sleep(SESSION).await;
    until("all three replicas have another record", &replicate).await;

    for server in &servers {
        assert!(!server.log().contains("expired without re-authentication"));
    }
}
