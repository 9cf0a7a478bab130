//! SSL listeners: authentication and fetches.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, MetadataRequest};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use wire::batch::Batches;
use wire::client::Client;

use super::authority::Authority;
use super::server::{PLAIN, Server, create_topic, free_address, produce, topic, until};

pub(crate) const SSL: &str = "listener.security.protocol.map=CLIENTS:SSL,CONTROLLER:SSL\n";

#[tokio::test]
async fn only_a_valid_certificate_with_a_mapping_rule_gets_in() {
    let (authority, metrics) = (Authority::new("ca"), free_address());
    let settings =
        "listener.name.Clients.ssl.client.auth=required\nssl.principal.mapping.rules=RULE:CN=(node|app)/$1/";
    let server = Server::started(&authority, &format!("{SSL}metrics.listener={metrics}\n{settings}")).await;
    let address = server.address("CLIENTS").await;
    let (client, _) = authority.connect(&address, Some(&authority.issue("app", 2100))).await.unwrap();
    assert_eq!(client.call(MetadataRequest::default()).await.unwrap().brokers.len(), 1);
    for (store, cause) in [
        (None, "ssl.client.auth=required"),
        (Some(authority.issue("app", 2020)), "certificate expired"),
        (Some(Authority::new("foreign").issue("app", 2100)), "UnknownIssuer"),
        (Some(authority.issue("stranger", 2100)), "no rule of ssl.principal.mapping.rules"),
    ] {
        assert!(authority.connect(&address, store.as_deref()).await.is_err(), "{cause}");
        server.logged(&format!("authentication failed.*{cause}")).await;
    }
    assert!(Client::connect(&address, "plaintext").await.is_err());
    server.logged("does not seem to use TLS").await;
    authority.connect(&server.address("CONTROLLER").await, None).await.unwrap();

    let (mut stream, mut page) = (TcpStream::connect(metrics).await.unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
    stream.read_to_string(&mut page).await.unwrap();
    assert!(
        page.contains("plimsoll_certificate_expiry_timestamp_seconds{listener=\"CLIENTS\"} 4102444800\n"),
        "{page}"
    );
    assert!(page.contains("plimsoll_failed_authentications_total{listener=\"CLIENTS\"} 5\n"), "{page}");
    assert!(!server.log().contains("no effect"));
}

#[tokio::test]
async fn records_in_files_are_sent_through_tls() {
    let authority = Authority::new("ca");
    let mut server = Server::started(&authority, SSL).await;
    let (client, _) = authority.connect(&server.address("CLIENTS").await, None).await.unwrap();
    create_topic(&client, 1).await;
    let values: Vec<Vec<u8>> =
        (1..4).map(|step| (0..700_001).map(|at| (at * step % 251) as u8).collect()).collect();
    for value in &values {
        until("the record is written", async || produce(&client, value).await.then_some(())).await;
    }

    // Restart the broker, so that fetches read from disk instead of memory.
    server.stop().await;
    server.spawn();
    let (client, _) = authority.connect(&server.address("CLIENTS").await, None).await.unwrap();

    let mut fetched = Vec::new();
    until("all records are fetched", async || {
        let wanted = FetchPartition::default()
            .with_fetch_offset(fetched.len() as i64)
            .with_partition_max_bytes(8 << 20);
        let wanted = FetchTopic::default().with_topic(topic()).with_partitions(vec![wanted]);
        let mut response =
            client.call_at(FetchRequest::default().with_topics(vec![wanted]), 11).await.unwrap();
        let records = response.responses[0].partitions[0].records.take().unwrap_or_default();
        for batch in Batches::new(records) {
            let batch = batch.unwrap();
            fetched.extend(
                batch.read_records(usize::MAX).unwrap().map(|record| record.unwrap().value.unwrap().to_vec()),
            );
        }
        (fetched.len() == values.len()).then_some(())
    })
    .await;
    assert!(fetched == values);
}

#[tokio::test]
async fn commands_connect_with_a_command_config() {
    let authority = Authority::new("ca");
    // `ssl.client.auth` has no listener prefix here, so it applies only to the controller's SSL listener. As in
    // Kafka, clients of the `SASL_SSL` listener then need no certificate.
    let map = "listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:SSL\nssl.client.auth=required";
    let server = Server::started(&authority, &format!("{PLAIN}{map}")).await;
    let address = server.address("CLIENTS").await;
    let login = "security.protocol=SASL_SSL\nssl.truststore.location=ca.pem\nsasl.mechanism=PLAIN\nsasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required username=\"bob\" password=\"bob-secret\";";
    server.write("good", login);
    server.write("wrong", &login.replace("bob-secret", "wrong-secret"));
    server.write("foreign.pem", &Authority::new("foreign").pem());
    server.write("distrustful", &login.replace("ca.pem", "foreign.pem"));
    for command in ["log-dirs", "hold", "rebuild-topics --dry-run"] {
        let output = server.run(&format!("{command} --broker {address} --command-config good")).await;
        assert!(output.status.success(), "{output:?}");
    }
    for (option, message) in [
        (" --command-config wrong", "SASL authentication with PLAIN failed"),
        (" --command-config distrustful", "ssl.truststore.location"),
        ("", "needs --command-config"),
    ] {
        let output = server.run(&format!("hold --broker {address}{option}")).await;
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(message) && !error.contains("-secret"), "{error}");
    }
}
