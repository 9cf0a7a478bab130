//! Controller registrations, feature levels, and the node check of ApiVersions.

use kafka_protocol::ResponseError::{self, *};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{ControllerRegistrationRequest, UpdateFeaturesRequest};
use wire::ids::BrokerId;
use wire::messages::{ApiVersionsRequest, UnregisterControllerRequest};

use super::{Server, string, until};

const UPGRADE: i8 = 1;
const DOWNGRADE: i8 = 2;

async fn update(server: &Server, feature: &str, level: i16, upgrade_type: i8) -> Option<ResponseError> {
    let update = FeatureUpdateKey::default()
        .with_feature(string(feature))
        .with_max_version_level(level)
        .with_upgrade_type(upgrade_type);
    let response =
        server.client.call(UpdateFeaturesRequest::default().with_feature_updates(vec![update])).await;
    ResponseError::try_from_code(response.unwrap().error_code)
}

async fn unregister(server: &Server, id: i32) -> i16 {
    server.client.call(UnregisterControllerRequest { controller_id: BrokerId(id) }).await.unwrap().error_code
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_needs_the_support_of_every_registered_controller() {
    let server = Server::start(&[]).await;
    assert_eq!(update(&server, "share.version", 0, UPGRADE).await, Some(InvalidUpdateVersion));
    assert_eq!(update(&server, "share.version", 0, DOWNGRADE).await, None);
    assert_eq!(update(&server, "share.version", 1, DOWNGRADE).await, Some(InvalidUpdateVersion));
    assert_eq!(update(&server, "metadata.version", 32, DOWNGRADE).await, Some(InvalidUpdateVersion));
    let without_features = ControllerRegistrationRequest::default().with_controller_id(7);
    assert_eq!(server.controller().await.call(without_features).await.unwrap().error_code, 0);
    assert_eq!(update(&server, "share.version", 1, UPGRADE).await, Some(InvalidUpdateVersion));
    assert_eq!((unregister(&server, 7).await, unregister(&server, 7).await), (0, 136));
    assert_eq!(update(&server, "share.version", 1, UPGRADE).await, None);
    // Retry, because unregistering the node's own controller fails until that controller has registered.
    until(async || unregister(&server, 1).await == 0).await;
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_reached_another_node_is_told_to_rebootstrap() {
    let server = Server::start(&[]).await;
    for (software, cluster, node, expected) in [
        ("a", Some("test"), 1, None),
        ("a", None, -1, None),
        ("a", Some("test"), 2, Some(RebootstrapRequired)),
        ("a", Some("other"), 1, Some(RebootstrapRequired)),
        ("a", None, 1, Some(InvalidRequest)),
        ("a b", None, -1, Some(InvalidRequest)),
    ] {
        let request = ApiVersionsRequest {
            client_software_name: string(software),
            client_software_version: string("1.0"),
            cluster_id: cluster.map(string),
            node_id: BrokerId(node),
        };
        let code = server.client.call_at(request, 5).await.unwrap().error_code;
        assert_eq!(ResponseError::try_from_code(code), expected, "{software} {cluster:?} {node}");
    }
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn static_connection_overrides_apply_to_the_controller_listener() {
    let limits = [("max.connections.per.ip", "0"), ("max.connections.per.ip.overrides", "127.0.0.1:100")];
    let server = Server::start(&limits).await;
    server.controller().await;
    server.node.stop().await;
}
