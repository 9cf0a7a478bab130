//! The SASL phase of a connection.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError::{IllegalSaslState, SaslAuthenticationFailed, UnsupportedSaslMechanism};
use kafka_protocol::messages::{
    ApiVersionsRequest, MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest,
};
use kafka_protocol::protocol::Request;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};
use wire::client::Client;
use wire::frame::FrameReader;
use wire::request::{RequestHeader, decode_response, encode};

use super::authority::Authority;
use super::reload::alter;
use super::server::{PLAIN, Server, until};

const ALICE: &str = "\0alice\0alice-secret";
const BOB: &str = "\0bob\0bob-secret";
const ONLY_ALICE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                          username=\"alice\" password=\"alice-secret\" user_alice=\"alice-secret\";";

async fn start(properties: &str) -> (Server, String) {
    let map = "listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
    let server = Server::started(&Authority::new("ca"), &format!("{PLAIN}{map}\n{properties}")).await;
    let address = server.address("CLIENTS").await;
    (server, address)
}

fn handshake(mechanism: &'static str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(mechanism.into())
}

fn token(token: &'static str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(token.into())
}

async fn log_in(client: &Client, credentials: &'static str, version: i16) -> SaslAuthenticateResponse {
    assert_eq!(client.call(handshake("PLAIN")).await.unwrap().error_code, 0);
    client.call_at(token(credentials), version).await.unwrap()
}

async fn is_served(client: &Client) -> bool {
    client.call(MetadataRequest::default()).await.is_ok()
}

fn frame<R: Request>(request: &R, api_version: i16) -> Bytes {
    encode(&RequestHeader { api_key: R::KEY, api_version, correlation_id: 1, client_id: None }, request)
        .unwrap()
}

#[tokio::test]
async fn nothing_but_api_versions_is_served_before_authentication() {
    let (server, address) = start("connection.failed.authentication.delay.ms=300").await;
    let connect = async || Client::connect(&address, "test").await.unwrap();
    assert!(!is_served(&connect().await).await);
    assert!(connect().await.call(token(ALICE)).await.is_err());

    let client = connect().await;
    client.call(handshake("PLAIN")).await.unwrap();
    assert!(!is_served(&client).await);

    let client = connect().await;
    let response = client.call(handshake("SCRAM-SHA-256")).await.unwrap();
    assert_eq!(
        (response.error_code, response.mechanisms),
        (UnsupportedSaslMechanism.code(), vec!["PLAIN".into()])
    );
    assert!(client.call(handshake("PLAIN")).await.is_err());

    let (client, begun) = (connect().await, Instant::now());
    assert_eq!(log_in(&client, "\0alice\0wrong-secret", 2).await.error_code, SaslAuthenticationFailed.code());
    assert!(begun.elapsed() >= Duration::from_millis(300));
    assert!(client.call(ApiVersionsRequest::default()).await.is_err());

    for version in 0..=2 {
        let client = connect().await;
        let response = log_in(&client, ALICE, version).await;
        assert_eq!((response.error_code, response.session_lifetime_ms), (0, 0));
        assert_eq!(client.call(handshake("PLAIN")).await.unwrap().error_code, IllegalSaslState.code());
        assert!(is_served(&client).await);
    }
    let without_sasl = Client::connect(server.address("CONTROLLER").await, "test").await.unwrap();
    assert_eq!(without_sasl.call(token(ALICE)).await.unwrap().error_code, IllegalSaslState.code());
}

#[tokio::test]
async fn bare_tokens_follow_a_handshake_of_version_0() {
    let (_server, address) = start("").await;
    for (credentials, is_right) in [(ALICE, true), ("\0alice\0wrong-secret", false)] {
        let bare = [&(credentials.len() as u32).to_be_bytes(), credentials.as_bytes()].concat().into();
        let mut stream = TcpStream::connect(&address).await.unwrap();
        let requests = [frame(&handshake("PLAIN"), 0), bare, frame(&MetadataRequest::default(), 1)];
        stream.write_all(&requests.concat()).await.unwrap();
        let mut responses = FrameReader::new(stream, 1 << 20);
        let mut next = async || responses.next().await.ok().flatten();
        assert_eq!(decode_response::<SaslHandshakeRequest>(next().await.unwrap(), 0).unwrap().error_code, 0);
        assert_eq!(next().await, is_right.then(Bytes::new));
        assert_eq!(next().await.is_some(), is_right);
    }
}

#[tokio::test]
async fn an_unauthenticated_connection_is_limited_in_size_and_time() {
    let (server, address) = start("connections.max.idle.ms=2000").await;
    let mut stream = TcpStream::connect(&address).await.unwrap();
    stream.write_u32(524_289).await.unwrap();
    assert!(stream.read_u8().await.is_err());
    server.logged("524289 bytes before authentication").await;
    // Requests do not extend the authentication timeout.
    let client = Client::connect(&address, "test").await.unwrap();
    super::server::until("the connection is closed", async || {
        client.call_at(ApiVersionsRequest::default(), 0).await.err()
    })
    .await;
}

#[tokio::test]
async fn a_session_ends_unless_the_same_user_authenticates_again() {
    const LIFETIME: Duration = Duration::from_secs(3);
    let (_server, address) = start("listener.name.clients.plain.connections.max.reauth.ms=3000").await;
    let connect = async || {
        let client = Client::connect(&address, "test").await.unwrap();
        assert_eq!(log_in(&client, ALICE, 1).await.session_lifetime_ms, 3000);
        client
    };
    let (renewed, expired, changed) = (connect().await, connect().await, connect().await);
    sleep(LIFETIME).await;
    assert_eq!(log_in(&renewed, ALICE, 2).await.error_code, 0);
    assert!(is_served(&renewed).await);
    assert!(!is_served(&expired).await);
    assert_eq!(log_in(&changed, "\0bob\0bob-secret", 2).await.error_code, SaslAuthenticationFailed.code());
    assert!(!is_served(&changed).await);
}

#[tokio::test]
async fn a_removed_user_cannot_renew_its_session() {
    let (_server, address) = start("connections.max.reauth.ms=600000").await;
    let connect = async |credentials| {
        let client = Client::connect(&address, "test").await.unwrap();
        (log_in(&client, credentials, 2).await.error_code == 0).then_some(client)
    };
    let (alice, bob) = (connect(ALICE).await.unwrap(), connect(BOB).await.unwrap());
    alter(&alice, &[("listener.name.clients.plain.sasl.jaas.config", ONLY_ALICE)]).await.unwrap();
    until("a new connection is refused", async || connect(BOB).await.is_none().then_some(())).await;

    assert_eq!(log_in(&alice, ALICE, 2).await.error_code, 0);
    assert_eq!(log_in(&bob, BOB, 2).await.error_code, SaslAuthenticationFailed.code());
}

#[tokio::test]
async fn a_removed_user_stays_out_after_a_restart_with_an_unusable_dynamic_key_store() {
    let authority = Authority::new("ca");
    let map = "listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:PLAINTEXT";
    let mut server = Server::started(&authority, &format!("{PLAIN}{map}")).await;
    let connect = async |server: &Server, credentials| {
        let (client, _) = authority.connect(&server.address("CLIENTS").await, None).await.unwrap();
        (log_in(&client, credentials, 2).await.error_code == 0).then_some(client)
    };
    server.write("moved.pem", &authority.issue("node", 2101));
    let changes = [
        ("listener.name.clients.ssl.keystore.location", "moved.pem"),
        ("listener.name.clients.plain.sasl.jaas.config", ONLY_ALICE),
    ];
    alter(&connect(&server, ALICE).await.unwrap(), &changes).await.unwrap();
    until("bob is refused", async || connect(&server, BOB).await.is_none().then_some(())).await;

    server.stop().await;
    server.write("moved.pem", &authority.issue("node", 2020));
    server.spawn();
    server.logged("keeping the previous.*CLIENTS.*moved.pem").await;
    assert!(connect(&server, BOB).await.is_none());
    assert!(connect(&server, ALICE).await.is_some());
}

#[tokio::test]
async fn other_dynamic_settings_apply_after_a_restart_with_an_unusable_mechanism() {
    const LOGIN: &str = "listener.name.clients.scram-sha-256.sasl.jaas.config";
    let authority = Authority::new("ca");
    let settings =
        format!("{PLAIN}listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:PLAINTEXT\n{LOGIN}=");
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
    let mut server = Server::started(&authority, &format!("{settings}{module}")).await;
    let connect =
        async |server: &Server| authority.connect(&server.address("CLIENTS").await, None).await.unwrap();
    let moved = authority.issue("node", 2101);
    server.write("moved.pem", &moved);
    let (client, _) = connect(&server).await;
    assert_eq!(log_in(&client, ALICE, 2).await.error_code, 0);
    let changes = [
        ("listener.name.clients.ssl.keystore.location", "moved.pem"),
        ("listener.name.clients.sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("listener.name.clients.plain.sasl.jaas.config", ONLY_ALICE),
    ];
    alter(&client, &changes).await.unwrap();

    server.stop().await;
    server.configure(&format!("{settings}not a login module"));
    server.spawn();
    assert_eq!(connect(&server).await.1, super::authority::certificate(&moved));
    assert_eq!(log_in(&connect(&server).await.0, BOB, 2).await.error_code, SaslAuthenticationFailed.code());
    assert_eq!(log_in(&connect(&server).await.0, ALICE, 2).await.error_code, 0);
    server.logged("offering only the SASL mechanisms that work.*CLIENTS").await;
}

#[tokio::test]
async fn a_removed_user_stays_out_after_a_restart_with_a_misspelled_mechanism() {
    let settings =
        |protocol| format!("{PLAIN}listener.security.protocol.map=CLIENTS:{protocol},CONTROLLER:PLAINTEXT");
    // Nothing loads the SASL settings of this listener yet, as with those of a stopped broker.
    let mut server = Server::started(&Authority::new("ca"), &settings("PLAINTEXT")).await;
    let client = Client::connect(&server.address("CLIENTS").await, "test").await.unwrap();
    let changes = [
        ("listener.name.clients.sasl.enabled.mechanisms", "PLAIN,SCRAM"),
        ("listener.name.clients.plain.sasl.jaas.config", ONLY_ALICE),
    ];
    alter(&client, &changes).await.unwrap();

    server.stop().await;
    server.configure(&settings("SASL_PLAINTEXT"));
    server.spawn();
    let client = Client::connect(&server.address("CLIENTS").await, "test").await.unwrap();
    assert_eq!(log_in(&client, BOB, 2).await.error_code, SaslAuthenticationFailed.code());
    let client = Client::connect(&server.address("CLIENTS").await, "test").await.unwrap();
    assert_eq!(log_in(&client, ALICE, 2).await.error_code, 0);
    server.logged("offering only the SASL mechanisms that work.*CLIENTS.*SCRAM").await;
}
