//! Client metrics reach an OTLP receiver.

use kafka_protocol::ResponseError::{InvalidRecord, UnknownSubscriptionId};
use kafka_protocol::messages::{GetTelemetrySubscriptionsRequest, PushTelemetryRequest};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use wire::batch::Compression;

use super::{CLIENT_METRICS, Server, alter, one_node};

#[tokio::test(flavor = "multi_thread")]
async fn the_apis_are_not_advertised_without_a_receiver() {
    let server = Server::start(&[]).await;
    assert!(server.client.version::<PushTelemetryRequest>().is_err());
    server.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_matching_clients_metrics_are_exported_with_its_identity() {
    let receiver = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}/v1/metrics", receiver.local_addr().unwrap());
    let server = Server::start(&[("client.telemetry.otlp.endpoint", &endpoint)]).await;
    for (name, metrics, condition) in
        [("other", "b.", "client_id=tes"), ("own", "a.", "client_software_name=plim.*")]
    {
        let configs = [("metrics", metrics), ("match", condition), ("interval.ms", "100")];
        assert_eq!(alter(&server.client, (CLIENT_METRICS, name), 0, &configs).await, None);
    }
    let subscribe = async || {
        let request = GetTelemetrySubscriptionsRequest::default();
        one_node::ask(&server.client, request, |response| response.requested_metrics.is_empty().into()).await
    };
    let push = async |id_offset: i32, metrics: &[u8]| {
        let subscription = subscribe().await;
        assert_eq!(
            (&subscription.requested_metrics, subscription.push_interval_ms),
            (&vec!["a.".into()], 100)
        );
        let request = PushTelemetryRequest::default()
            .with_client_instance_id(subscription.client_instance_id)
            .with_subscription_id(subscription.subscription_id ^ id_offset)
            .with_compression_type(Compression::Gzip as i8)
            .with_metrics(Compression::Gzip.compress(metrics).unwrap().into());
        server.client.call(request).await.unwrap().error_code
    };
    assert_eq!(push(1, b"").await, UnknownSubscriptionId.code());
    assert_eq!(push(0, b"not OTLP").await, InvalidRecord.code());
    assert_eq!(push(0, b"\x0a\x06\x1a\x04mark").await, 0);

    let (mut stream, mut request) = (receiver.accept().await.unwrap().0, Vec::new());
    while !request.ends_with(b"node_id\x12\x03\x0a\x011") {
        assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
    }
    let request = String::from_utf8_lossy(&request);
    assert!(request.starts_with("POST /v1/metrics HTTP/1.1"), "{request}");
    assert!(request.contains("mark") && request.contains("client_id\x12\x06\x0a\x04test"), "{request}");
    server.node.stop().await;
}
