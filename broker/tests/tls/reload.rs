//! Key stores change while connections stay open.

use kafka_protocol::messages::MetadataRequest;

use crate::authority::{Authority, certificate};
use crate::listeners::SSL;
use crate::server::{Server, until};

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
