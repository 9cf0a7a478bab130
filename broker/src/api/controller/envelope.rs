//! Envelope: a request that a broker passes on for a client (KIP-590).

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse};
use kafka_protocol::protocol::Decodable;
use wire::request::{CodecError, RequestHeader};

use super::ControllerNode;
use crate::network::{Authentication, Frame, Principal, Reply, RequestContext, Service};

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
    let mut request = envelope.request_data;
    let header = RequestHeader::take(&mut request).map_err(|_| ResponseError::InvalidRequest)?;
    let (principal, by_token) = principal(envelope.request_principal)?;
    let is_authenticated = principal != Principal::anonymous();
    let inner = RequestContext {
        listener: Arc::clone(&context.listener),
        principal,
        authentication: Authentication { is_authenticated, by_token },
        peer: SocketAddr::new(address(&envelope.client_host_address).unwrap_or(context.peer.ip()), 0),
        client_id: header.client_id,
        api_key: header.api_key,
        api_version: header.api_version,
        correlation_id: header.correlation_id,
    };
    let version = header.api_version;
    let is_served = ControllerNode::APIS
        .iter()
        .any(|api| api.key == header.api_key && (api.versions.min..=api.versions.max).contains(&version));
    if !is_served {
        return Err(ResponseError::UnsupportedVersion);
    }
    if !node.permits(&inner) {
        return Err(ResponseError::ClusterAuthorizationFailed);
    }
    // An envelope in an envelope would be a way past the limits on a request's depth.
    let reply = match header.api_key {
        58 => return Err(ResponseError::InvalidRequest),
        _ => call(node, inner, request).await.map_err(|_| ResponseError::InvalidRequest)?,
    };
    let frame = match reply {
        Reply::Now(frame) => frame,
        Reply::Later(frame) => frame.await,
        // The only reason of a decision not to be answered is that another controller leads.
        Reply::None | Reply::Disconnect(_) => return Err(ResponseError::NotController),
    }
    .map_err(|_| ResponseError::UnknownServerError)?;
    // An envelope holds a message without its length.
    match frame {
        Frame::Whole(mut message) if message.len() >= 4 => Ok(message.split_off(4)),
        _ => Err(ResponseError::UnknownServerError),
    }
}

/// The service calls itself here: the compiler needs to be told that the future has a size, and may change
/// threads.
fn call<S: Service>(
    service: &Arc<S>,
    context: RequestContext,
    body: Bytes,
) -> BoxFuture<'_, Result<Reply, CodecError>> {
    service.call(context, body).boxed()
}

/// The client's principal, and whether it logged in with a delegation token.
fn principal(bytes: Option<Bytes>) -> Result<(Principal, bool), ResponseError> {
    let Some(mut bytes) = bytes else { return Ok((Principal::anonymous(), false)) };
    let failed = ResponseError::PrincipalDeserializationFailure;
    let version = bytes.try_get_i16().map_err(|_| failed)?;
    let data = DefaultPrincipalData::decode(&mut bytes, version).map_err(|_| failed)?;
    Ok((Principal { kind: (*data._type).into(), name: (*data.name).into() }, data.token_authenticated))
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
