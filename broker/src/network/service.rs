//! A listener's service: a table of APIs with their versions and handlers.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use kafka_protocol::protocol::{Request, StrBytes, VersionRange};
pub use security::Principal;
use storage::StoredRecords;
use wire::request::{CodecError, encode_response, encode_spliced};

use super::{ErrorCodes, RequestErrors, Throttle, throttle_time};
use crate::quotas::Meter;

/// The way in which a request's principal was established.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Authentication {
    /// The client proved its identity, by SASL or by a certificate.
    pub is_authenticated: bool,
    /// The client authenticated with a delegation token.
    pub by_token: bool,
}

/// A request's header, and the connection that it came from.
#[derive(Clone, Debug)]
pub struct RequestContext {
    /// The listener's name, as in `listeners`.
    pub listener: Arc<str>,
    /// The client's principal.
    pub principal: Principal,
    /// The way in which the principal was established.
    pub authentication: Authentication,
    /// The client's address.
    pub peer: SocketAddr,
    /// The client id in the header.
    pub client_id: Option<StrBytes>,
    /// The API key.
    pub api_key: i16,
    /// The version of request and response.
    pub api_version: i16,
    /// The correlation id, which the response repeats.
    pub correlation_id: i32,
    /// The client quotas in force, and their effect on the connection.
    pub throttle: Throttle,
}

/// An API and its supported versions.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Api {
    /// The name of the API's request type, such as `ProduceRequest`.
    pub request: &'static str,
    /// The API key.
    pub key: i16,
    /// The supported versions.
    pub versions: VersionRange,
}

impl Api {
    /// Returns the API's name as in Kafka's documentation, such as `Produce`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.request.trim_end_matches("Request")
    }
}

/// A handler's result. A connection's requests are handled in order, each after the previous handler has
/// returned, and responses are sent in the same order.
pub enum Answer<T> {
    /// The response.
    Now(T),
    /// A future that yields the response. The handler has already done any order-sensitive work, such as queuing an
    /// append, so the connection may start on its next request.
    Later(BoxFuture<'static, T>),
    /// No response is sent (`acks=0`).
    None,
    /// The connection is closed for this reason, so that the client retries.
    Disconnect(String),
    /// A response that the handler has already encoded.
    Encoded(Reply),
}

impl<T> From<T> for Answer<T> {
    fn from(response: T) -> Self {
        Self::Now(response)
    }
}

/// A response ready to be sent.
pub enum Frame {
    /// A response that is entirely in memory.
    Whole(Bytes),
    /// A response whose records are sent directly from storage, without being copied into the frame.
    Spliced {
        /// The records, each with the bytes that precede it.
        parts: Vec<(Bytes, StoredRecords)>,
        /// The bytes after the last records.
        tail: Bytes,
    },
}

impl Frame {
    /// Returns the frame's size on the wire.
    pub(super) fn size_bytes(&self) -> usize {
        match self {
            Self::Whole(bytes) => bytes.len(),
            Self::Spliced { parts, tail } => {
                let parts = parts.iter().map(|(before, records)| before.len() + records.size_bytes());
                parts.sum::<usize>() + tail.len()
            }
        }
    }

    /// The frame's size in memory, which excludes records that are sent directly from segment files.
    pub(super) fn memory_bytes(&self) -> usize {
        let Self::Spliced { parts, .. } = self else { return self.size_bytes() };
        let in_files = parts.iter().filter(|(_, records)| matches!(records, StoredRecords::Slice(..)));
        self.size_bytes() - in_files.map(|(_, records)| records.size_bytes()).sum::<usize>()
    }

    /// Encodes a response whose records are sent directly from storage. `response` must contain one
    /// [placeholder](wire::splice) for each non-empty item of `records`, in the same order.
    ///
    /// # Errors
    /// When the response cannot be encoded in the request's API version.
    pub fn spliced<R: Request>(
        context: &RequestContext,
        response: &R::Response,
        records: impl IntoIterator<Item = StoredRecords>,
    ) -> Result<Self, CodecError> {
        let (parts, tail) = encode_spliced::<R>(context.correlation_id, context.api_version, response)?;
        let records = records.into_iter().filter(|records| records.size_bytes() > 0);
        let parts = parts.into_iter().zip(records).map(|((before, _), records)| (before, records));
        Ok(Self::Spliced { parts: parts.collect(), tail })
    }
}

/// An encoded [`Answer`].
pub enum Reply {
    /// A frame that is ready to be sent.
    Now(Result<Frame, CodecError>),
    /// A frame that is not ready yet.
    Later(BoxFuture<'static, Result<Frame, CodecError>>),
    /// Nothing is sent.
    None,
    /// The connection ends, for this reason.
    Disconnect(String),
}

impl Reply {
    /// Encodes a response to a request `R`.
    pub fn new<R: Request + 'static>(context: &RequestContext, answer: Answer<R::Response>) -> Self
    where
        R::Response: Send,
    {
        let context = context.clone();
        Self::encoded_by(answer, move |response| encode::<R>(&context, response))
    }

    /// Like [`new`](Self::new), but also counts and logs the response's error codes in `errors`.
    pub(crate) fn recording<R: Request + 'static>(
        context: RequestContext,
        answer: Answer<R::Response>,
        errors: &Arc<RequestErrors>,
    ) -> Self
    where
        R::Response: ErrorCodes + Send,
    {
        let errors = Arc::clone(errors);
        Self::encoded_by(answer, move |response| {
            errors.record(&context, &response);
            encode::<R>(&context, response)
        })
    }

    fn encoded_by<T: 'static>(
        answer: Answer<T>,
        encode: impl FnOnce(T) -> Result<Frame, CodecError> + Send + 'static,
    ) -> Self {
        match answer {
            Answer::Now(response) => Self::Now(encode(response)),
            Answer::Later(response) => Self::Later(response.map(encode).boxed()),
            Answer::None => Self::None,
            Answer::Disconnect(reason) => Self::Disconnect(reason),
            Answer::Encoded(reply) => reply,
        }
    }
}

fn encode<R: Request + 'static>(
    context: &RequestContext,
    mut response: R::Response,
) -> Result<Frame, CodecError> {
    if let time_ms @ 1.. = context.throttle.time_ms() {
        throttle_time::set(&mut response, time_ms);
    }
    encode_response::<R>(context.correlation_id, context.api_version, &response).map(Frame::Whole)
}

/// The request handlers behind a listener. Both the broker and the controller implement this trait.
pub trait Service: Send + Sync + 'static {
    /// The APIs that are served and advertised.
    const APIS: &[Api];

    /// Whether a handler may apply quotas other than those of [`meter`](Self::meter).
    const HAS_HANDLER_QUOTAS: bool = true;

    /// Whether a request may be decoded at all; if not, its connection is closed. ACLs are applied later, when
    /// the resources are known.
    fn permits(&self, context: &RequestContext) -> bool;

    /// The client quotas in force, if there are any.
    fn meter(&self) -> Option<Meter> {
        None
    }

    /// Releases the state of a closed connection.
    fn left(self: &Arc<Self>, _peer: SocketAddr) {}

    /// Decodes and carries out one request whose API and version are in [`APIS`](Self::APIS).
    ///
    /// # Errors
    /// When the body is malformed: the connection is closed.
    fn call(
        self: &Arc<Self>,
        context: RequestContext,
        body: Bytes,
    ) -> impl Future<Output = Result<Reply, CodecError>> + Send;
}

/// Implements [`Service`] from a table of APIs. Each row has a request type, the supported versions, and a module
/// whose `handle(service: &Arc<Self>, context: &RequestContext, request)` returns the response or an [`Answer`]. The
/// function paths after the service type implement [`permits`](Service::permits), [`left`](Service::left) and
/// [`meter`](Service::meter). Each request type must implement [`Policy`](super::Policy), the authorization check
/// that runs before the handler. The service must have a `request_errors` field. A handler that encodes its own
/// response must record the response's errors in that field. A service with a `meter` function must take all its
/// quotas from it, because its [`HAS_HANDLER_QUOTAS`](Service::HAS_HANDLER_QUOTAS) is false.
macro_rules! apis {
    ($service:ty, $permits:path $(, $left:path, $meter:path)?: $($request:ident $min:literal..=$max:literal => $module:path,)*) => {
        $(const _: () = {
            let known = <$request as kafka_protocol::protocol::Message>::VERSIONS;
            assert!(known.min <= $min && $max <= known.max, "an advertised API version cannot be decoded");
        };)*

        impl $crate::network::Service for $service {
            const APIS: &[$crate::network::Api] = &[$($crate::network::Api {
                request: stringify!($request),
                key: <$request as kafka_protocol::protocol::Request>::KEY,
                versions: kafka_protocol::protocol::VersionRange { min: $min, max: $max },
            }),*];

            fn permits(&self, context: &$crate::network::RequestContext) -> bool {
                $permits(self, context)
            }

            $(fn left(self: &std::sync::Arc<Self>, peer: std::net::SocketAddr) {
                $left(self, peer);
            }

            const HAS_HANDLER_QUOTAS: bool = false;

            fn meter(&self) -> Option<$crate::quotas::Meter> {
                $meter(self)
            })?

            async fn call(
                self: &std::sync::Arc<Self>,
                context: $crate::network::RequestContext,
                body: bytes::Bytes,
            ) -> Result<$crate::network::Reply, wire::request::CodecError> {
                // Box each handler's future separately. A single future for the whole `match` would make every
                // request allocate as much as the largest handler needs.
                match context.api_key {
                    $(<$request as kafka_protocol::protocol::Request>::KEY => Box::pin(async move {
                        use $module as api;
                        let mut request = wire::request::decode::<$request>(body, context.api_version)?;
                        let answer = match $crate::network::Policy::<Self>::screen(&mut request, self, &context) {
                            $crate::network::Screening::Refuse(refusal) => refusal,
                            screening => screening.finish(api::handle(self, &context, request).await.into()),
                        };
                        Ok($crate::network::Reply::recording::<$request>(context, answer, &self.request_errors))
                    }).await,)*
                    api_key => Err(wire::request::CodecError::Unserved { api_key, version: context.api_version }),
                }
            }
        }
    };
}
pub(crate) use apis;
