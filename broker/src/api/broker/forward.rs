//! Forwards a request to the controller unchanged, with its principal (KIP-590).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AddRaftVoterRequest, CreateTopicsRequest, CreateTopicsResponse, DefaultPrincipalData, EnvelopeRequest,
    RemoveRaftVoterRequest,
};
use kafka_protocol::protocol::{Encodable, Request, StrBytes};
use tokio::time::Instant;
use wire::request::{CodecError, RequestHeader, decode_response, encode};

use crate::api::broker::Broker;
use crate::api::controller::VOTER_CHANGE_MAX;
use crate::lifecycle::{ControllerError, Controllers};
use crate::network::{Answer, Backoff, Principal, RequestContext};

/// The time to wait for a new active controller.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Kafka's default for `controller.socket.timeout.ms`. A client cannot tell whether a request that timed out took effect.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The client asks again for a missing topic, and its connection's later requests wait meanwhile.
const AUTO_CREATION_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub(super) enum ForwardError {
    #[error(transparent)]
    Codec(#[from] CodecError),
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error("the controller refused it: {0:?}")]
    Refused(Option<ResponseError>),
}

pub(super) async fn handle<R: Request>(
    broker: &Arc<Broker>,
    context: &RequestContext,
    request: R,
) -> Answer<R::Response> {
    answer(broker, context, &request).await
}

pub(super) async fn answer<R: Request>(
    broker: &Broker,
    context: &RequestContext,
    request: &R,
) -> Answer<R::Response> {
    match forward(&broker.controllers, context, request, RESPONSE_TIMEOUT).await {
        Ok(response) => Answer::Now(response),
        Err(error) => Answer::Disconnect(format!("cannot forward a request to the controller: {error}")),
    }
}

/// Creates topics as the client's principal, so that the controller applies the client's ACLs.
pub(super) async fn create_topics_for(
    controllers: &Controllers,
    context: &RequestContext,
    request: &CreateTopicsRequest,
) -> Result<CreateTopicsResponse, ForwardError> {
    const VERSION: i16 = 7;
    let context =
        RequestContext { api_key: CreateTopicsRequest::KEY, api_version: VERSION, ..context.clone() };
    forward(controllers, &context, request, AUTO_CREATION_TIMEOUT).await
}

async fn forward<R: Request>(
    controllers: &Controllers,
    context: &RequestContext,
    request: &R,
    max_wait: Duration,
) -> Result<R::Response, ForwardError> {
    let version = context.api_version;
    let header = RequestHeader {
        api_key: R::KEY,
        api_version: version,
        correlation_id: context.correlation_id,
        client_id: context.client_id.clone(),
    };
    // Strip the 4-byte size prefix, which an Envelope's request data does not include.
    let envelope = EnvelopeRequest::default()
        .with_request_data(encode(&header, request)?.slice(4..))
        .with_request_principal(Some(serialize(&context.principal, context.authentication.by_token)?))
        .with_client_host_address(address(context.peer.ip()));

    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut backoff = Backoff::default();
    loop {
        let result = if [AddRaftVoterRequest::KEY, RemoveRaftVoterRequest::KEY].contains(&R::KEY) {
            controllers.call_apart(envelope.clone(), VOTER_CHANGE_MAX).await
        } else {
            controllers.call_within(envelope.clone(), max_wait).await
        };
        // Retry only if the controller has certainly not processed the request.
        match result {
            Ok(response) if response.error_code == 0 => {
                return Ok(decode_response::<R>(response.response_data.unwrap_or_default(), version)?);
            }
            Ok(response) => {
                let error = ResponseError::try_from_code(response.error_code);
                if error != Some(ResponseError::NotController) || Instant::now() >= deadline {
                    return Err(ForwardError::Refused(error));
                }
            }
            Err(error @ (ControllerError::Unknown | ControllerError::Connect { .. })) => {
                if Instant::now() >= deadline {
                    return Err(error.into());
                }
            }
            Err(error) => return Err(error.into()),
        }
        backoff.wait().await;
    }
}

/// Serializes a principal as Kafka's `DefaultKafkaPrincipalBuilder` does, with the version first.
fn serialize(principal: &Principal, by_token: bool) -> Result<Bytes, CodecError> {
    let data = DefaultPrincipalData::default()
        .with_type(StrBytes::from_string(principal.kind.to_string()))
        .with_name(StrBytes::from_string(principal.name.to_string()))
        .with_token_authenticated(by_token);
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    data.encode(&mut bytes, 0).map_err(|error| CodecError::Unwritable {
        message: "DefaultPrincipalData",
        version: 0,
        reason: error.to_string(),
    })?;
    Ok(bytes.freeze())
}

fn address(ip: IpAddr) -> Bytes {
    match ip {
        IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
        IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
    }
}
