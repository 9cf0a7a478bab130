//! Tests of a listener with well-behaved and misbehaving clients.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, BrokerId, HeartbeatRequest, HeartbeatResponse, MetadataRequest,
    MetadataResponse, ProduceRequest, ProduceResponse,
};
use prometheus_client::registry::Registry;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use wire::client::Client;

use super::*;

/// A response size that exceeds both the socket buffers and the minimum memory budget for responses.
const LARGE_BYTES: usize = 20 << 20;

/// A test service that delays its Heartbeat response until a Metadata request arrives.
struct Echo {
    requested: Arc<Notify>,
    request_errors: Arc<RequestErrors>,
}

apis! { Echo, permits:
    ApiVersionsRequest 0..=4 => versions,
    HeartbeatRequest 0..=4 => later,
    MetadataRequest 0..=13 => now,
    ProduceRequest 3..=9 => produce,
}

impl<R: kafka_protocol::protocol::Request> super::Policy<Echo> for R {
    fn screen(&mut self, _echo: &Echo, _context: &RequestContext) -> super::Screening<R::Response> {
        super::Screening::Allow
    }
}

fn permits(_echo: &Echo, context: &RequestContext) -> bool {
    context.client_id.as_deref() != Some("forbidden")
}

mod versions {
    use super::*;

    pub(super) async fn handle(
        _: &Arc<Echo>,
        _: &RequestContext,
        _: ApiVersionsRequest,
    ) -> ApiVersionsResponse {
        ApiVersionsResponse::default().with_api_keys(advertised(Echo::APIS))
    }
}

mod later {
    use super::*;

    pub(super) async fn handle(
        echo: &Arc<Echo>,
        _: &RequestContext,
        _: HeartbeatRequest,
    ) -> Answer<HeartbeatResponse> {
        let requested = Arc::clone(&echo.requested);
        Answer::Later(
            async move { requested.notified().await }.map(|()| HeartbeatResponse::default()).boxed(),
        )
    }
}

mod now {
    use super::*;

    pub(super) async fn handle(
        echo: &Arc<Echo>,
        context: &RequestContext,
        _: MetadataRequest,
    ) -> MetadataResponse {
        echo.requested.notify_one();
        let is_large = context.client_id.as_deref() == Some("large");
        let padding = is_large.then(|| (99, vec![0; LARGE_BYTES].into()));
        MetadataResponse::default()
            .with_controller_id(BrokerId(7))
            .with_unknown_tagged_fields(padding.into_iter().collect())
    }
}

/// A test Produce handler. With `acks=all` it waits for a Metadata request; an invalid `acks` closes the
/// connection.
mod produce {
    use super::*;

    pub(super) async fn handle(
        echo: &Arc<Echo>,
        _: &RequestContext,
        request: ProduceRequest,
    ) -> Answer<ProduceResponse> {
        let replicated = Arc::clone(&echo.requested).notified_owned();
        match request.acks {
            0 => Answer::None,
            1 => Answer::Later(async { ProduceResponse::default() }.boxed()),
            -1 => Answer::Later(replicated.map(|()| ProduceResponse::default()).boxed()),
            _ => Answer::Disconnect("invalid acks".to_owned()),
        }
    }
}

struct Served {
    address: std::net::SocketAddr,
    admission: Arc<Admission>,
    stop: CancellationToken,
    serving: JoinHandle<()>,
}

async fn serve(limits: Limits) -> Served {
    let listener = Listener::bind("PLAINTEXT", "127.0.0.1:0", SocketOptions::default()).await.unwrap();
    let address = listener.address();
    let stop = CancellationToken::new();
    let admission = Admission::new(limits);
    let server = Server {
        service: Arc::new(Echo {
            requested: Arc::default(),
            request_errors: RequestErrors::new(Echo::APIS, Arc::default),
        }),
        admission: Arc::clone(&admission),
        metrics: ServerMetrics::new(&mut Registry::default(), Echo::APIS),
    };
    let serving = tokio::spawn(listener.serve(Arc::new(server), stop.clone()));
    Served { address, admission, stop, serving }
}

#[tokio::test]
async fn a_request_is_handled_while_the_previous_one_waits() {
    let served = serve(Limits::default()).await;
    let client = Client::connect(served.address, "test").await.unwrap();
    let (heartbeat, metadata) =
        tokio::join!(client.call(HeartbeatRequest::default()), client.call(MetadataRequest::default()));
    assert_eq!(heartbeat.unwrap().error_code, 0);
    assert_eq!(metadata.unwrap().controller_id, 7);
    served.stop.cancel();
    served.serving.await.unwrap();
}

#[tokio::test]
async fn ready_produce_responses_are_sent_in_order_before_a_wait_or_a_close() {
    let served = serve(Limits::default()).await;
    let client = Client::connect(served.address, "test").await.unwrap();
    // Pipeline more requests than the connection's queue holds.
    let all_acks = [[1, 1, 0, 1, -1].repeat(3), vec![1; 200], vec![-1, 1, 1, 2]].concat();
    let requests = (0..).zip(&all_acks).flat_map(|(correlation_id, acks)| {
        let header =
            wire::request::RequestHeader { api_key: 0, api_version: 9, correlation_id, client_id: None };
        wire::request::encode(&header, &ProduceRequest::default().with_acks(*acks)).unwrap()
    });
    let mut stream = TcpStream::connect(served.address).await.unwrap();
    stream.write_all(&Vec::from_iter(requests)).await.unwrap();

    let mut frames = wire::frame::FrameReader::new(stream, 1000);
    for (correlation_id, acks) in (0..).zip(all_acks).filter(|(_, acks)| *acks != 0) {
        if acks == -1 {
            client.call(MetadataRequest::default()).await.unwrap();
        }
        let frame = tokio::time::timeout(Duration::from_secs(60), frames.next()).await.unwrap().unwrap();
        let received = frame.map(|mut frame| bytes::Buf::get_i32(&mut frame));
        assert_eq!(received, (acks != 2).then_some(correlation_id));
    }
}

#[tokio::test]
async fn a_produce_that_holds_all_memory_does_not_block_the_request_that_it_waits_for() {
    const BUDGET_BYTES: usize = 1 << 20;
    let served = serve(Limits { queued_bytes_max: BUDGET_BYTES, ..Limits::default() }).await;
    let producer = Client::connect(served.address, "test").await.unwrap();
    let follower = Client::connect(served.address, "test").await.unwrap();
    let produce = ProduceRequest::default()
        .with_acks(-1)
        .with_unknown_tagged_field(99, vec![0; 4 * BUDGET_BYTES].into());

    let replicate = async {
        while served.admission.queued_bytes() < 4 * BUDGET_BYTES {
            tokio::task::yield_now().await;
        }
        follower.call(MetadataRequest::default().with_unknown_tagged_field(99, vec![0; 50_000].into())).await
    };
    let both = futures::future::try_join(producer.call(produce), replicate);
    tokio::time::timeout(Duration::from_secs(60), both).await.unwrap().unwrap();
}

/// Sends raw bytes; true when the server closes the connection without a response.
async fn is_closed_after(address: std::net::SocketAddr, bytes: &[u8]) -> bool {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut received = Vec::new();
    let read = tokio::time::timeout(Duration::from_secs(60), stream.read_to_end(&mut received)).await;
    // Accept a connection reset too, which happens if the server closes with unread data.
    read.unwrap().is_err() || received.is_empty()
}

#[tokio::test]
async fn a_protocol_violation_closes_only_its_own_connection() {
    let served = serve(Limits { request_bytes_max: 1000, ..Limits::default() }).await;
    let client = Client::connect(served.address, "test").await.unwrap();
    let unknown_api = [0, 0, 0, 10, 0x70, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
    let truncated = [0, 0, 0, 12, 0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0xff];
    for bytes in
        [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0xff; 8], &[0, 0, 4, 0], &[0, 0, 0, 0], &unknown_api, &truncated]
    {
        assert!(is_closed_after(served.address, bytes).await, "{bytes:?}");
    }
    assert!(Client::connect(served.address, "forbidden").await.is_err());
    client.call(MetadataRequest::default()).await.unwrap();
    served.stop.cancel();
    served.serving.await.unwrap();
}

#[tokio::test]
async fn a_newer_client_learns_which_versions_are_served() {
    let served = serve(Limits::default()).await;
    let client = Client::connect(served.address, "test").await.unwrap();
    let mut stream = TcpStream::connect(served.address).await.unwrap();
    // ApiVersions version 99, with the header of a flexible version.
    stream.write_all(&[0, 0, 0, 11, 0, 18, 0, 99, 0, 0, 0, 5, 0xff, 0xff, 0]).await.unwrap();
    let mut received = vec![0; 4];
    stream.read_exact(&mut received).await.unwrap();
    let mut received = vec![0; u32::from_be_bytes(received.try_into().unwrap()) as usize];
    stream.read_exact(&mut received).await.unwrap();
    let read = wire::request::decode_response::<ApiVersionsRequest>(received.into(), 0).unwrap();
    let listed: Vec<_> = read.api_keys.iter().map(|api| api.api_key).collect();
    assert_eq!((read.error_code, listed), (35, vec![18]));
    drop(client);
    served.stop.cancel();
    served.serving.await.unwrap();
}

#[tokio::test]
async fn idle_and_excess_connections_are_closed() {
    let limits =
        Limits { connections_per_ip_max: 1, idle_max: Duration::from_millis(10), ..Limits::default() };
    let served = serve(limits).await;
    let mut first = TcpStream::connect(served.address).await.unwrap();
    let mut second = TcpStream::connect(served.address).await.unwrap();
    let mut nothing = [0];
    // Both are closed: the second at once for the connection limit, the first after the idle timeout.
    for stream in [&mut second, &mut first] {
        let read = tokio::time::timeout(Duration::from_secs(60), stream.read(&mut nothing)).await;
        assert_eq!(read.unwrap().unwrap(), 0);
    }
    served.stop.cancel();
    served.serving.await.unwrap();
}

#[tokio::test]
async fn only_received_bytes_count_as_memory_and_short_requests_do_not_wait() {
    let served = serve(Limits { queued_bytes_max: 10_000, ..Limits::default() }).await;
    let client = Client::connect(served.address, "test").await.unwrap();
    let mut announcing = TcpStream::connect(served.address).await.unwrap();
    announcing.write_all(&50_000_000_u32.to_be_bytes()).await.unwrap();
    client.call(MetadataRequest::default()).await.unwrap();
    assert_eq!(served.admission.queued_bytes(), 0, "an announcement takes no memory");
    announcing.write_all(&[0; 20_000]).await.unwrap();
    while served.admission.queued_bytes() < 10_000 {
        tokio::task::yield_now().await;
    }
    client.call(MetadataRequest::default()).await.unwrap();
    let long = MetadataRequest::default().with_topics(Some(vec![Default::default(); 10_000]));
    let waiting = tokio::spawn(async move { client.call(long).await.map(drop) });
    drop(announcing);
    waiting.await.unwrap().unwrap();
    served.stop.cancel();
    served.serving.await.unwrap();
}

/// Pipelines requests that have large responses, without reading any response. Waits until the server has charged the
/// first response to its memory limit.
async fn pipeline_large(served: &Served, count: usize) -> TcpStream {
    let header = wire::request::RequestHeader {
        api_key: 3,
        api_version: 9,
        correlation_id: 1,
        client_id: Some("large".into()),
    };
    let request = wire::request::encode(&header, &MetadataRequest::default()).unwrap();
    let mut stream = TcpStream::connect(served.address).await.unwrap();
    stream.write_all(&request.repeat(count)).await.unwrap();
    let is_counted = async {
        while served.admission.queued_bytes() < LARGE_BYTES {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), is_counted).await.unwrap();
    stream
}

#[tokio::test]
async fn a_client_that_pipelines_and_does_not_read_holds_one_large_response() {
    let served = serve(Limits::default()).await;
    let mut frames = wire::frame::FrameReader::new(pipeline_large(&served, 5).await, 2 * LARGE_BYTES);
    for _ in 0..5 {
        assert!(served.admission.queued_bytes() < 2 * LARGE_BYTES);
        assert!(frames.next().await.unwrap().unwrap().len() > LARGE_BYTES);
    }
    served.stop.cancel();
    served.serving.await.unwrap();
    assert_eq!(served.admission.queued_bytes(), 0);
}

#[tokio::test]
async fn a_request_behind_a_full_queue_still_waits_for_response_memory() {
    let served = serve(Limits { queued_bytes_max: 1 << 20, ..Limits::default() }).await;
    let header = |api_key| wire::request::RequestHeader {
        api_key,
        api_version: 9,
        correlation_id: 1,
        client_id: Some("large".into()),
    };
    let produce =
        |acks| wire::request::encode(&header(0), &ProduceRequest::default().with_acks(acks)).unwrap();
    let metadata = wire::request::encode(&header(3), &MetadataRequest::default()).unwrap();
    let requests = [vec![produce(-1)], vec![produce(1); connection::IN_FLIGHT_MAX], vec![metadata]].concat();
    let mut stream = TcpStream::connect(served.address).await.unwrap();
    stream.write_all(&requests.concat()).await.unwrap();
    let all_read = async {
        while served.admission.queued_bytes() < requests.iter().map(|frame| frame.len() - 4).sum() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), all_read).await.unwrap();

    // This client's request completes the first Produce, and its response exhausts the memory.
    let unread = pipeline_large(&served, 1).await;
    let mut frames = wire::frame::FrameReader::new(stream, 2 * LARGE_BYTES);
    for _ in 0..=connection::IN_FLIGHT_MAX {
        frames.next().await.unwrap().unwrap();
    }
    assert!(served.admission.queued_bytes() < 2 * LARGE_BYTES);
    drop(unread);
    assert!(frames.next().await.unwrap().unwrap().len() > LARGE_BYTES);
}

#[tokio::test]
async fn a_client_whose_unread_responses_exhaust_the_budget_is_disconnected() {
    let served = serve(Limits { queued_bytes_max: 1 << 20, ..Limits::default() }).await;
    let _unread = pipeline_large(&served, 2).await;
    // A second client's Metadata request needs response memory, so it is answered only once the first client has been
    // disconnected. ApiVersions would not show this, because it is exempt from the limit.
    let client = Client::connect(served.address, "test").await.unwrap();
    let metadata = tokio::time::timeout(Duration::from_secs(120), client.call(MetadataRequest::default()));
    metadata.await.unwrap().unwrap();
    assert!(served.admission.queued_bytes() < LARGE_BYTES);
    served.stop.cancel();
    served.serving.await.unwrap();
}

#[tokio::test]
async fn a_connection_closes_itself_after_a_request_has_timed_out() {
    let served = serve(Limits::default()).await;
    let client = Connector::default().connect(&served.address.to_string(), "test").await.unwrap();
    // The connection stays open if the response arrives shortly after the request's timeout.
    let heartbeat =
        || tokio::time::timeout(Duration::from_millis(1), client.call(HeartbeatRequest::default()));
    heartbeat().await.unwrap_err();
    client.call(MetadataRequest::default()).await.unwrap();

    heartbeat().await.unwrap_err();
    let next = client.call(HeartbeatRequest::default()).await;
    assert!(matches!(next, Err(wire::client::CallError::Closed)), "{next:?}");
}

#[tokio::test]
async fn the_wildcard_address_accepts_every_protocol_of_the_machine() {
    let listener = Listener::bind("PLAINTEXT", "0.0.0.0:0", SocketOptions::default()).await.unwrap();
    let address = listener.address();
    assert!(address.is_ipv4());
    TcpStream::connect(("127.0.0.1", address.port())).await.unwrap();
    let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
    assert_eq!(TcpStream::connect(("::1", address.port())).await.is_ok(), has_ipv6);
}

#[tokio::test]
async fn a_name_with_several_addresses_is_bound_at_its_first_ipv4_address_only() {
    let bind = |port: u16| {
        let addresses = ["[::1]", "127.0.0.1", "127.0.0.2"].map(|ip| format!("{ip}:{port}").parse().unwrap());
        SocketOptions::default().bind_one_of(addresses.into())
    };
    let (_socket, address) = bind(0).unwrap();
    assert_eq!(address.ip(), std::net::Ipv4Addr::LOCALHOST);
    assert_eq!(bind(address.port()).unwrap_err().kind(), std::io::ErrorKind::AddrInUse);
}
