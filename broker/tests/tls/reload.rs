//! Key stores and listeners change while connections stay open.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, MetadataRequest};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use wire::client::Client;

use super::authority::{Authority, certificate};
use super::listeners::SSL;
use super::server::{PLAIN, Server, free_address, until};

const BROKER: i8 = 4;

/// Sets configs of node 1. Returns the broker's error message on failure.
pub(super) async fn alter(client: &Client, configs: &[(&str, &str)]) -> Result<(), String> {
    let config = |(key, value): &(&str, &str)| {
        AlterableConfig::default()
            .with_name(key.to_string().into())
            .with_value(Some(value.to_string().into()))
    };
    let resource = AlterConfigsResource::default().with_resource_type(BROKER).with_resource_name("1".into());
    let resources = vec![resource.with_configs(configs.iter().map(config).collect())];
    let mut response =
        client.call(IncrementalAlterConfigsRequest::default().with_resources(resources)).await.unwrap();
    let result = response.responses.remove(0);
    if result.error_code == 0 { Ok(()) } else { Err(result.error_message.unwrap().to_string()) }
}

#[tokio::test]
async fn a_changed_key_store_is_used_for_new_connections_if_it_is_usable() {
    let authority = Authority::new("ca");
    let server = Server::started(&authority, SSL).await;
    let address = server.address("CLIENTS").await;
    let (open, _) = authority.connect(&address, None).await.unwrap();
    let presents =
        async |store: &str| authority.connect(&address, None).await.unwrap().1 == certificate(store);
    let renewed = authority.issue("node", 2101);
    server.write("node.pem", &renewed);
    until("the renewed certificate is presented", async || presents(&renewed).await.then_some(())).await;
    for (store, cause) in [
        (authority.issue("renamed", 2101), "ssl.allow.dn.changes"),
        (authority.issue("node", 2020), "expired on"),
        (Authority::new("foreign").issue("node", 2101), "would refuse this certificate"),
    ] {
        server.write("node.pem", &store);
        server.logged(&format!("keeping the previous.*CLIENTS.*node.pem.*{cause}")).await;
        assert!(presents(&renewed).await);
    }
    open.call(MetadataRequest::default()).await.unwrap();
}

#[tokio::test]
async fn a_removed_authority_stays_out_after_a_restart_with_an_unusable_dynamic_store() {
    let (authority, removed) = (Authority::new("ca"), Authority::new("removed"));
    let settings = "listener.name.clients.ssl.client.auth=required\nssl.truststore.location=both.pem";
    let mut server = Server::new(&authority, &format!("{SSL}{settings}")).await;
    server.write("both.pem", &(authority.pem() + &removed.pem()));
    server.write("moved.pem", &authority.issue("node", 2101));
    server.spawn();
    let connect = async |server: &Server, issuer: &Authority| {
        authority.connect(&server.address("CLIENTS").await, Some(&issuer.issue("app", 2100))).await.ok()
    };
    let changes = [
        ("listener.name.clients.ssl.keystore.location", "moved.pem"),
        ("listener.name.clients.ssl.truststore.location", "ca.pem"),
    ];
    alter(&connect(&server, &removed).await.unwrap().0, &changes).await.unwrap();
    until("it is refused", async || connect(&server, &removed).await.is_none().then_some(())).await;

    server.stop().await;
    server.write("moved.pem", &authority.issue("node", 2020));
    server.spawn();
    assert!(connect(&server, &removed).await.is_none());
    assert!(connect(&server, &authority).await.is_some());

    server.stop().await;
    server.write("ca.pem", "");
    let refused = server.run("server server.properties").await;
    let message = String::from_utf8_lossy(&refused.stderr);
    let last = message.lines().last().unwrap();
    assert!(!refused.status.success() && last.contains("ca.pem") && last.contains("dynamic"), "{message}");

    server.write("ca.pem", &authority.pem());
    server.spawn();
    assert!(connect(&server, &authority).await.is_some());
}

#[tokio::test]
async fn a_dynamic_change_is_validated_by_loading_it() {
    const LOCATION: &str = "listener.name.clients.ssl.keystore.location";
    let authority = Authority::new("ca");
    let mut server = Server::started(&authority, SSL).await;
    let address = server.address("CLIENTS").await;
    let (open, _) = authority.connect(&address, None).await.unwrap();
    let moved = authority.issue("node", 2102);
    server.write("moved.pem", &moved);
    server.write("renamed.pem", &authority.issue("renamed", 2102));
    for (change, reason) in [
        ((LOCATION, "missing.pem"), "missing.pem: cannot read"),
        ((LOCATION, "renamed.pem"), "ssl.allow.dn.changes"),
        (("ssl.keystore.location", "moved.pem"), "only be changed for one listener"),
        (("listener.name.clients.ssl.allow.dn.changes", "true"), "in server.properties"),
        (("listener.name.clients.principal.builder.class", "com.example.Builder"), "principal builders"),
        (("listener.security.protocol.map", "CLIENTS:PLAINTEXT,CONTROLLER:SSL"), "must stay SSL"),
    ] {
        let message = alter(&open, &[change]).await.unwrap_err();
        assert!(message.contains(reason), "{message}");
    }
    alter(&open, &[(LOCATION, "moved.pem")]).await.unwrap();
    let presents =
        async |address: &str| authority.connect(address, None).await.unwrap().1 == certificate(&moved);
    until("the moved certificate is presented", async || presents(&address).await.then_some(())).await;
    open.call(MetadataRequest::default()).await.unwrap();
    server.stop().await;
    // The static certificate is never presented, so it does not limit its successor.
    server.write("node.pem", &authority.issue("renamed", 2102));
    server.spawn();
    assert!(presents(&server.address("CLIENTS").await).await);
}

#[tokio::test]
async fn an_added_listener_is_secured_and_its_secrets_are_not_described() {
    let (authority, added) = (Authority::new("ca"), free_address());
    let server = Server::started(&authority, &format!("{SSL}{PLAIN}ssl.key.password=key-secret")).await;
    let (open, _) = authority.connect(&server.address("CLIENTS").await, None).await.unwrap();
    let listeners = format!("CLIENTS://127.0.0.1:0,CONTROLLER://127.0.0.1:0,ADDED://{added}");
    let login =
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_carol=\"carol-secret\";";
    let configs = [
        ("listeners", listeners.as_str()),
        ("listener.security.protocol.map", "CLIENTS:SSL,CONTROLLER:SSL,ADDED:SASL_SSL"),
        ("listener.name.added.plain.sasl.jaas.config", login),
    ];
    assert!(alter(&open, &configs[..2]).await.unwrap_err().contains("sasl.jaas.config"));
    alter(&open, &configs).await.unwrap();
    let (client, _) =
        until("the listener is open", async || authority.connect(&added, None).await.ok()).await;
    assert!(client.call(MetadataRequest::default()).await.is_err());

    let resource =
        DescribeConfigsResource::default().with_resource_type(BROKER).with_resource_name("1".into());
    let request =
        DescribeConfigsRequest::default().with_resources(vec![resource.with_configuration_keys(None)]);
    let described = open.call(request.with_include_synonyms(true)).await.unwrap().results.remove(0).configs;
    assert!(!format!("{described:?}").contains("-secret"));
    for (name, value, source) in [
        ("ssl.keystore.location", Some("node.pem"), 4),
        ("ssl.client.auth", Some("none"), 5),
        ("ssl.key.password", None, 4),
        ("listener.name.clients.plain.sasl.jaas.config", None, 4),
        ("listener.name.added.plain.sasl.jaas.config", None, 2),
    ] {
        let config = described.iter().find(|config| *config.name == *name).unwrap();
        assert_eq!(
            (config.value.as_deref(), config.is_sensitive, config.config_source),
            (value, value.is_none(), source)
        );
    }
}

#[tokio::test]
async fn only_an_authorized_certificate_makes_the_node_read_a_store() {
    let settings = "ssl.client.auth=requested
                    ssl.principal.mapping.rules=RULE:CN=(.*)/$1/U
                    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
                    super.users=User:NODE;User:ADMIN";
    let authority = Authority::new("ca");
    let server = Server::started(&authority, &format!("{SSL}{settings}")).await;
    for (name, is_authorized) in [(Some("admin"), true), (Some("app"), false), (None, false)] {
        let store = name.map(|name| authority.issue(name, 2100));
        let (client, _) =
            authority.connect(&server.address("CLIENTS").await, store.as_deref()).await.unwrap();
        let change = ("listener.name.clients.ssl.keystore.location", "missing.pem");
        let message = alter(&client, &[change]).await.unwrap_err();
        assert_eq!(message.contains("cannot read"), is_authorized, "{name:?}: {message}");
    }
}

#[tokio::test]
async fn a_failed_reload_is_a_problem_until_the_store_is_usable() {
    let (authority, metrics) = (Authority::new("ca"), free_address());
    let server = Server::started(&authority, &format!("{SSL}\nmetrics.listener={metrics}\n")).await;
    let has_problem = async || {
        let mut stream = TcpStream::connect(&metrics).await.unwrap();
        stream.write_all(b"GET /health HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n").await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response.contains("keeps its previous security settings")
    };
    server.write("ca.pem", "# no clients\n");
    until("it is a problem", async || has_problem().await.then_some(())).await;
    server.write("ca.pem", &authority.pem());
    until("the problem ends", async || (!has_problem().await).then_some(())).await;
}
