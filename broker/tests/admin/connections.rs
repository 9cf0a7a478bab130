//! Listeners and connection limits that change while the broker runs.

use std::net::SocketAddr;

use wire::client::Client;

use super::{BROKER, Server, alter, set, until};

async fn connects(address: SocketAddr) -> bool {
    Client::connect(address, "test").await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_limits_apply_at_once_and_never_close_the_controller_listener() {
    let server = Server::start(&[]).await;
    let address = server.address("PLAINTEXT");
    for (key, value, is_open) in [
        ("max.connections.per.ip.overrides", "127.0.0.1:0", false),
        ("max.connections.per.ip.overrides", "127.0.0.1:100", true),
        ("max.connections", "1", false),
        ("max.connections", "100", true),
    ] {
        assert_eq!(set(&server.controller().await, (BROKER, ""), key, value).await, None);
        until(async || connects(address).await == is_open).await;
    }
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listener_is_added_and_removed() {
    let server = Server::start(&[]).await;
    // Reuse the node's port on 127.0.0.2. No other test can have it, because this node holds it on 127.0.0.1.
    let address = SocketAddr::from(([127, 0, 0, 2], server.address("PLAINTEXT").port()));
    let listener = format!("EXTRA://{address}");
    let added = [("listeners", listener.as_str()), ("listener.security.protocol.map", "EXTRA:PLAINTEXT")];
    assert_eq!(alter(&server.client, (BROKER, "1"), 2, &added).await, None);
    until(async || connects(address).await).await;
    assert_eq!(alter(&server.client, (BROKER, "1"), 3, &added).await, None);
    until(async || !connects(address).await).await;
    server.node.stop().await;
}
