//! Envelope: a request that a broker forwards for a client (KIP-590).

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse};
use kafka_protocol::protocol::Decodable;
use wire::request::{CodecError, RequestHeader};

use super::ControllerNode;
use crate::network::{Authentication, Frame, Principal, Reply, RequestContext, Service, Throttle};

/// The keys of the APIs that an Envelope may carry, as in Kafka. Envelope itself is not among them.
const FORWARDABLE: [i16; 22] =
    [19, 20, 30, 31, 33, 37, 38, 39, 40, 43, 44, 45, 46, 49, 51, 55, 57, 64, 67, 80, 81, 94];

pub(super) async fn handle(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    request: EnvelopeRequest,
) -> EnvelopeResponse {
    match open(node, context, request).await {
        Ok(response) => EnvelopeResponse::default().with_response_data(Some(response)),
        Err(error) => EnvelopeResponse::default().with_error_code(error.code()),
    }
}

async fn open(
    node: &Arc<ControllerNode>,
    context: &RequestContext,
    envelope: EnvelopeRequest,
) -> Result<Bytes, ResponseError> {
    if !node.member.leadership().borrow().active {
        return Err(ResponseError::NotController);
    }

    let (principal, by_token) = principal(envelope.request_principal)?;
    let host = address(&envelope.client_host_address).ok_or(ResponseError::InvalidRequest)?;
    let mut request = envelope.request_data;
    let header = RequestHeader::take(&mut request).map_err(|_| ResponseError::UnsupportedVersion)?;
    let is_authenticated = principal != Principal::anonymous();
    let inner = RequestContext {
        listener: Arc::clone(&context.listener),
        principal,
        authentication: Authentication { is_authenticated, by_token },
        peer: SocketAddr::new(host, 0),
        client_id: header.client_id,
        api_key: header.api_key,
        api_version: header.api_version,
        correlation_id: header.correlation_id,
        // Use a separate throttle, so that a client's quota violation does not mute the forwarding broker's
        // connection.
        throttle: Throttle::default(),
    };

    if ApiKey::try_from(header.api_key).is_ok() && !FORWARDABLE.contains(&header.api_key) {
        return Err(ResponseError::InvalidRequest);
    }
    let version = header.api_version;
    let is_served = ControllerNode::APIS
        .iter()
        .any(|api| api.key == header.api_key && (api.versions.min..=api.versions.max).contains(&version));
    if !is_served || !FORWARDABLE.contains(&header.api_key) {
        return Err(ResponseError::UnsupportedVersion);
    }

    let reply = call(node, inner, request).await.map_err(|_| ResponseError::UnsupportedVersion)?;
    let frame = match reply {
        Reply::Now(frame) => frame,
        Reply::Later(frame) => frame.await,
        // Report NOT_CONTROLLER, because a handler fails to respond only if this controller has lost leadership.
        Reply::None | Reply::Disconnect(_) => return Err(ResponseError::NotController),
    }
    .map_err(|_| ResponseError::UnknownServerError)?;

    // Strip the 4-byte size prefix, which an Envelope's response data does not include.
    match frame {
        Frame::Whole(mut message) if message.len() >= 4 => Ok(message.split_off(4)),
        _ => Err(ResponseError::UnknownServerError),
    }
}

/// Calls the service and boxes its future. The call is recursive, so an unboxed future would have infinite size, and
/// the compiler could not prove that it is `Send`.
fn call<S: Service>(
    service: &Arc<S>,
    context: RequestContext,
    body: Bytes,
) -> BoxFuture<'_, Result<Reply, CodecError>> {
    service.call(context, body).boxed()
}

/// The client's principal, and whether it logged in with a delegation token.
fn principal(bytes: Option<Bytes>) -> Result<(Principal, bool), ResponseError> {
    let failed = ResponseError::PrincipalDeserializationFailure;
    let mut bytes = bytes.ok_or(failed)?;
    let version = bytes.try_get_i16().map_err(|_| failed)?;
    let data = DefaultPrincipalData::decode(&mut bytes, version).map_err(|_| failed)?;
    Ok((Principal { kind: (*data._type).into(), name: (*data.name).into() }, data.token_authenticated))
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
