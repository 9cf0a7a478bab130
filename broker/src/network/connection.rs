//! Serves one connection: reads its requests, and writes the responses in request order.
//!
//! Rare steps are boxed, so that an idle connection takes little memory.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::TryFutureExt as _;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
use kafka_protocol::messages::{ApiVersionsRequest, ProduceRequest};
use kafka_protocol::protocol::Request;
use tokio::io::AsyncRead;
use tokio::net::TcpStream;
use tokio::time::sleep;
use wire::frame::{FrameError, FrameReader};
use wire::request::{CodecError, RequestHeader, encode_response};

use super::Server;
use super::admission::Admission;
use super::backlog::Backlog;
use super::body::{self, PACE_BYTES_PER_S};
use super::connection_error::ConnectionError;
use super::peer::Peer;
use super::request_cost::element_charge;
use super::request_errors::shortened;
use super::responses::{self, InFlightRequest};
use super::select::{lazy_sleep, unless};
use super::sender::Sender;
use super::service::{Api, Frame, Reply, RequestContext, Service};
use super::session::{Outcome, SASL_APIS, Session};
use super::shutdown::Shutdown;
use super::spans::{RequestSpans, within};
use super::task_queue::TaskQueue;
use super::throttle::{Throttle, timed};
use super::transport::Transport;

/// The maximum number of queued responses per connection. Usually only producers that pipeline requests reach this
/// limit.
pub(super) const IN_FLIGHT_MAX: usize = 64;
/// The base timeout for receiving a request. Larger requests get additional time.
const GRACE: Duration = Duration::from_secs(30);
/// The time that a new connection has for its TLS handshake, and then for SASL.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(15);
/// An idle timeout that is never reached, and does not overflow an `Instant`.
const IDLE_UNLIMITED: Duration = Duration::from_secs(u32::MAX as u64);
/// The time that a stopping node waits for in-flight responses.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves one connection until the peer closes it or violates the protocol, or until `stop`. After `stop`,
/// in-flight requests still get their responses.
pub(super) async fn serve<S: Service>(
    stream: TcpStream,
    peer: Peer,
    server: Arc<Server<S>>,
    stop: Arc<Shutdown>,
) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(peer = %peer.address, %error, "TCP_NODELAY was refused");
    }
    let accept =
        Box::pin(peer.accept(stream, AUTHENTICATION_TIMEOUT.min(server.admission.limits().idle_max)));
    let Some(Some((Transport { reader, writer, .. }, mut session))) = unless(stop.requested(), accept).await
    else {
        return;
    };

    let mut sender = Sender::new(writer, &server.admission);
    let backlog = Backlog::new(&server.admission);
    let in_flight = TaskQueue::new(IN_FLIGHT_MAX);
    let mut frames = FrameReader::new(reader, server.admission.limits().request_bytes_max);
    // Allow extra time after the authentication deadline, so that a failed login still gets its delayed error
    // response.
    let login_overdue = pin!(session.login_overdue(peer.security.failure_delay + DRAIN_TIMEOUT));

    // Reading and writing share one task, so that a ready response needs no cross-thread wake-up.
    let idle_max = server.admission.limits().idle_max;
    let both = async {
        tokio::try_join!(
            // Always poll the reader before the writer. Pushing to `in_flight` does not wake this task, so the writer
            // must see a new request, and its unsent bytes, during the same poll.
            biased;
            read_requests(&mut frames, &mut session, &peer, &server, &backlog, &in_flight, &stop)
                .map_ok(|()| in_flight.close()),
            responses::write(&mut sender, &in_flight, &backlog, &server.metrics, idle_max)
        )
    };
    let served = tokio::select! {
        biased;
        served = both => served.map(drop),
        () = login_overdue => Err(ConnectionError::Refused(peer.failed("timed out"))),
        // At shutdown, give pending responses only `DRAIN_TIMEOUT` to complete. Some could take much longer: a
        // JoinGroup response, for example, waits for the group's other members.
        () = async { stop.requested().await; lazy_sleep(DRAIN_TIMEOUT).await } => Ok(()),
    };

    drop(in_flight);
    sender.close();
    let address = peer.address;
    let listener = &peer.listener;
    server.service.left(address);
    match served {
        Ok(()) => {}
        // Lost connections are routine, so they are logged at debug level only.
        Err(error @ (ConnectionError::Send(_) | ConnectionError::Frame(FrameError::Io(_)))) => {
            tracing::debug!(peer = %address, %error, "a connection was lost");
        }
        Err(error) => {
            tracing::warn!(peer = %address, %listener, %error, client = peer.client_id.get(), "closed a connection");
        }
    }
}

async fn read_requests<'a, S: Service>(
    frames: &mut FrameReader<impl AsyncRead + Unpin>,
    session: &mut Session,
    peer: &Peer,
    server: &Arc<Server<S>>,
    backlog: &'a Backlog<'a>,
    in_flight: &TaskQueue<InFlightRequest<'a>>,
    stop: &Shutdown,
) -> Result<(), ConnectionError> {
    let mut throttle = if S::HAS_HANDLER_QUOTAS { Throttle::default() } else { Throttle::UNUSED };
    let mut spans = RequestSpans::new(peer.address, S::APIS);
    let respond = |outcome| Box::pin(send_outcome(outcome, peer, &server.admission, in_flight));
    // Reuse the shutdown future and the idle timer across requests. Registering new ones would take a lock each
    // time, whereas postponing an existing timer does not.
    let mut stopped = pin!(stop.requested());
    let mut idle_timer = pin!(sleep(Duration::ZERO));
    loop {
        let idle_max = session.max_wait(server.admission.limits().idle_max).min(IDLE_UNLIMITED);
        idle_timer.as_mut().reset(tokio::time::Instant::now() + idle_max);
        let length = tokio::select! {
            biased;
            () = &mut stopped => return Ok(()),
            length = frames.length() => length,
            () = &mut idle_timer => return Ok(()),
        };
        let Some(length) = length? else { return Ok(()) };

        let Some(()) = unless(stopped.as_mut(), throttle.wait()).await else { return Ok(()) };
        if let Some(refusal) = session.refuse_frame(length) {
            respond(refusal).await;
            return Ok(());
        }

        check_charge(length, &server.admission)?;

        let Some(permit) = unless(stopped.as_mut(), backlog.admit(length)).await else { return Ok(()) };
        let max_wait = GRACE + Duration::from_secs(length as u64 / PACE_BYTES_PER_S);
        let client_id = peer.client_id.get().map(String::as_str);
        let frame = body::read(frames, length, &server.admission, client_id, max_wait).await?;
        let (mut frame, mut memory) = frame.ok_or(ConnectionError::Stalled { length })?;

        let since = Instant::now();
        let header = (!session.expects_bare_token()).then(|| RequestHeader::take(&mut frame)).transpose()?;
        if let Some(client_id) = header.as_ref().and_then(|header| header.client_id.as_deref()) {
            peer.client_id.get_or_init(|| shortened(client_id).to_owned());
        }
        let header = match header {
            Some(header) if session.passes(header.api_key) => header,
            header => {
                if respond(Box::pin(session.handle(header, frame)).await?).await {
                    continue;
                }
                return Ok(());
            }
        };

        let element_bytes = element_charge(&header, &frame, server.admission.charge_bytes_max());
        check_charge(length + element_bytes, &server.admission)?;

        // Wait for the queue first. The client controls how long that takes, so an earlier check of the node's
        // response memory would be stale.
        in_flight.wait_for_capacity().await;
        backlog.wait_for_capacity(header.api_key).await;
        memory.charge(element_bytes).await;

        let span = spans.of(&header);
        let context = RequestContext {
            listener: Arc::clone(&peer.listener),
            principal: session.principal.clone(),
            authentication: session.authentication,
            peer: peer.address,
            client_id: header.client_id,
            api_key: header.api_key,
            api_version: header.api_version,
            correlation_id: header.correlation_id,
            throttle: throttle.for_request(server.service.meter()),
        };
        let account = context.admit(length);
        let handler = pin!(dispatch(&server.service, context, frame));
        let reply = match (timed(account.clone(), within(&span, handler)).await?, account) {
            (Reply::Later(frame), account @ Some(_)) => Reply::Later(Box::pin(timed(account, frame))),
            (reply, _) => reply,
        };
        let _response = match &reply {
            Reply::Now(Ok(frame)) => Some(backlog.hold(frame.memory_bytes())),
            _ => None,
        };

        let request = InFlightRequest {
            reply,
            span,
            api_key: header.api_key,
            request_bytes: length,
            response_bytes: 0,
            since,
            _memory: memory,
            _permit: Some(permit),
            _response,
        };
        in_flight.push(request);
    }
}

/// Refuses a request that the memory budget could not hold even without any other.
fn check_charge(bytes: usize, admission: &Admission) -> Result<(), ConnectionError> {
    let bytes_max = admission.charge_bytes_max();
    if bytes > bytes_max {
        return Err(ConnectionError::BeyondBudget { bytes, bytes_max });
    }
    Ok(())
}

/// Queues a response from the SASL session, and returns whether the connection stays open.
async fn send_outcome(
    outcome: Outcome,
    peer: &Peer,
    admission: &Arc<Admission>,
    in_flight: &TaskQueue<InFlightRequest<'_>>,
) -> bool {
    let (response, failure) = match outcome {
        Outcome::Respond(response) => (Some(response), None),
        Outcome::Fail { response, reason } => {
            let failure = peer.failed(&reason);
            sleep(peer.security.failure_delay).await;
            (response, Some(failure))
        }
    };
    let stays_open = failure.is_none();
    let response = response.map(|frame| Reply::Now(Ok(Frame::Whole(frame))));
    for reply in response.into_iter().chain(failure.map(Reply::Disconnect)) {
        in_flight.wait_for_capacity().await;
        in_flight.push(InFlightRequest::own(reply, admission));
    }
    stays_open
}

async fn dispatch<S: Service>(
    service: &Arc<S>,
    context: RequestContext,
    body: Bytes,
) -> Result<Reply, ConnectionError> {
    let api_key = context.api_key;
    let version = context.api_version;
    let served = |api: &Api| api.key == api_key && (api.versions.min..=api.versions.max).contains(&version);
    if !service.permits(&context) {
        Err(ConnectionError::Forbidden { principal: context.principal, api_key })
    } else if S::APIS.iter().any(served) {
        Ok(service.call(context, body).await?)
    } else if api_key == ApiVersionsRequest::KEY {
        // KIP-511: reject an unsupported ApiVersions version with a version 0 response that lists the
        // supported ones.
        let response = ApiVersionsResponse::default()
            .with_error_code(ResponseError::UnsupportedVersion.code())
            .with_api_keys(advertised(S::APIS).into_iter().filter(|api| api.api_key == api_key).collect());
        let frame = encode_response::<ApiVersionsRequest>(context.correlation_id, 0, &response);
        Ok(Reply::Now(frame.map(Frame::Whole)))
    } else {
        Err(CodecError::Unserved { api_key, version }.into())
    }
}

/// Builds the API list of an ApiVersions response from `apis` and the SASL APIs, which every listener serves.
pub(crate) fn advertised(apis: &[Api]) -> Vec<ApiVersion> {
    let entry = |api: &Api| {
        // Advertise Produce from version 0, because librdkafka otherwise disables compression (KAFKA-18659).
        let oldest = if api.key == ProduceRequest::KEY { 0 } else { api.versions.min };
        ApiVersion::default()
            .with_api_key(api.key)
            .with_min_version(oldest)
            .with_max_version(api.versions.max)
    };
    let mut entries: Vec<_> = apis.iter().chain(&SASL_APIS).map(entry).collect();
    entries.sort_by_key(|entry| entry.api_key);
    entries
}
