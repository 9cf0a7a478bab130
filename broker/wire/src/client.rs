//! The client side of a Kafka connection. Many requests may be in flight at once, and their responses arrive in
//! request order.

mod login;

use std::collections::HashMap;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::{Message, Request, StrBytes, VersionRange};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::frame::FrameReader;
use crate::reply;
use crate::request::{CodecError, RequestHeader, decode_response, encode};
use login::Session;
pub use login::{Login, LoginChannel};

/// The maximum response size.
const RESPONSE_BYTES_MAX: usize = 1 << 30;
/// The limit on requests in flight. Further calls wait.
const IN_FLIGHT_MAX: usize = 256;

/// Why a connection could not be made.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The connection was refused, or the network failed.
    #[error("cannot connect: {0}")]
    Io(#[from] io::Error),
    /// The ApiVersions exchange failed, so the peer may not be a Kafka node.
    #[error("the peer's ApiVersions failed: {0}")]
    ApiVersions(#[from] CallError),
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The connection is lost; whether the request was carried out is unknown. Connect again.
    #[error("the connection is closed")]
    Closed,
    /// The peer does not serve this API in a version that we know.
    #[error("the peer does not serve API {api_key} in a version of {ours}")]
    Unsupported {
        /// The API.
        api_key: i16,
        /// The versions that this client supports.
        ours: VersionRange,
    },
    /// The request cannot be encoded, or the response cannot be decoded.
    #[error(transparent)]
    Codec(#[from] CodecError),
}

struct Outgoing {
    frame: Bytes,
    responder: Option<oneshot::Sender<Bytes>>,
}

/// One connection to a broker or controller. Dropping it closes the connection.
#[derive(Debug)]
pub struct Client {
    outgoing: mpsc::Sender<Outgoing>,
    versions: HashMap<i16, VersionRange>,
    client_id: Option<StrBytes>,
    correlation_id: AtomicI32,
    connection: JoinHandle<()>,
    /// How long a cancelled request may remain without a response before the connection is closed. Set by
    /// [`Client::close_after_timeout`].
    grace: Arc<OnceLock<Duration>>,
    /// The SASL session, if it expires. Locked while queuing a request, so that no request is sent in the middle
    /// of re-authentication.
    session: Option<Mutex<Session>>,
}

impl Drop for Client {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

impl Client {
    /// Connects and asks which versions the peer serves.
    ///
    /// # Errors
    /// See [`ConnectError`]. There is no timeout: wrap the call in one.
    pub async fn connect(address: impl ToSocketAddrs, client_id: &str) -> Result<Self, ConnectError> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (reader, writer) = stream.into_split();
        Self::over(reader, writer, client_id).await
    }

    /// Like [`connect`](Self::connect), over the halves of an open stream.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn over(
        reader: impl AsyncRead + Send + Unpin + 'static,
        writer: impl AsyncWrite + Send + Unpin + 'static,
        client_id: &str,
    ) -> Result<Self, ConnectError> {
        let (outgoing, requests) = mpsc::channel(IN_FLIGHT_MAX);
        let grace = Arc::<OnceLock<Duration>>::default();
        let readers_grace = Arc::clone(&grace);
        let connection = tokio::spawn(async move {
            let (awaited, responders) = mpsc::channel(IN_FLIGHT_MAX);
            // Close the connection as soon as either direction ends.
            tokio::select! {
                () = write_requests(writer, requests, awaited) => {}
                () = read_responses(reader, responders, &readers_grace) => {}
            }
        });

        let mut client = Self {
            outgoing,
            versions: HashMap::new(),
            client_id: Some(StrBytes::from_string(client_id.to_owned())),
            correlation_id: AtomicI32::new(0),
            connection,
            grace,
            session: None,
        };

        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("plimsoll"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let served = client.call_at(request, 3).await?;
        client.versions = served
            .api_keys
            .iter()
            .map(|api| (api.api_key, VersionRange { min: api.min_version, max: api.max_version }))
            .collect();
        Ok(client)
    }

    /// The newest version of `R` that both ends know.
    ///
    /// # Errors
    /// When there is none.
    pub fn version<R: Request>(&self) -> Result<i16, CallError> {
        let ours = <R as Message>::VERSIONS;
        let both = self.versions.get(&R::KEY).map(|theirs| theirs.intersect(&ours));
        match both {
            Some(both) if !both.is_empty() => Ok(both.max),
            _ => Err(CallError::Unsupported { api_key: R::KEY, ours }),
        }
    }

    /// Sends `request` in the newest version that both ends know and awaits its response.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call<R: Request>(&self, request: R) -> Result<R::Response, CallError> {
        let version = self.version::<R>()?;
        self.call_at(request, version).await
    }

    /// Sends `request` as `version` and awaits its response. Calls are sent in the order of their first poll.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call_at<R: Request>(&self, request: R, version: i16) -> Result<R::Response, CallError> {
        let session = self.valid_session().await?;
        let response = self.queue(request, version).await?;
        drop(session);
        Ok(decode_response::<R>(self.receive(response).await?, version)?)
    }

    async fn queue<R: Request>(
        &self,
        request: R,
        version: i16,
    ) -> Result<oneshot::Receiver<Bytes>, CallError> {
        let (responder, response) = oneshot::channel();
        let frame = encode(&self.header(R::KEY, version), &request)?;
        self.outgoing
            .send(Outgoing { frame, responder: Some(responder) })
            .await
            .map_err(|_| CallError::Closed)?;
        Ok(response)
    }

    async fn receive(&self, response: oneshot::Receiver<Bytes>) -> Result<Bytes, CallError> {
        reply::receive(response, &self.outgoing).await.ok_or(CallError::Closed)
    }

    /// Sends a request that has no response: Produce with `acks=0`.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn send<R: Request>(&self, request: R) -> Result<(), CallError> {
        let _session = self.valid_session().await?;
        let frame = encode(&self.header(R::KEY, self.version::<R>()?), &request)?;
        self.outgoing.send(Outgoing { frame, responder: None }).await.map_err(|_| CallError::Closed)
    }

    /// Closes the connection if a cancelled request, such as one that timed out, still has no response after
    /// `grace`. A connection to a dead host would otherwise stay open for many minutes. `grace` can be set only
    /// once.
    pub fn close_after_timeout(&self, grace: Duration) {
        self.grace.get_or_init(|| grace);
    }

    /// Whether the connection is lost: every further call would fail.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.connection.is_finished()
    }

    fn header(&self, api_key: i16, api_version: i16) -> RequestHeader {
        let correlation_id = self.correlation_id.fetch_add(1, Ordering::Relaxed);
        RequestHeader { api_key, api_version, correlation_id, client_id: self.client_id.clone() }
    }
}

async fn write_requests(
    mut writer: impl AsyncWrite + Unpin,
    mut requests: mpsc::Receiver<Outgoing>,
    awaited: mpsc::Sender<oneshot::Sender<Bytes>>,
) {
    while let Some(Outgoing { frame, responder }) = requests.recv().await {
        if let Some(responder) = responder
            && awaited.send(responder).await.is_err()
        {
            return;
        }
        // Flush after writing, because TLS buffers the bytes that the socket did not accept.
        if let Err(error) = async {
            writer.write_all(&frame).await?;
            writer.flush().await
        }
        .await
        {
            tracing::debug!(%error, "a connection was lost while sending");
            return;
        }
    }
}

/// Passes each response to the oldest waiting caller. Responses arrive in request order, so no lookup by
/// correlation id is needed.
async fn read_responses(
    reader: impl AsyncRead + Unpin,
    mut awaited: mpsc::Receiver<oneshot::Sender<Bytes>>,
    grace: &OnceLock<Duration>,
) {
    let mut frames = FrameReader::new(reader, RESPONSE_BYTES_MAX);
    loop {
        let mut frame = pin!(frames.next());
        let mut oldest = None;
        let frame = tokio::select! {
            biased;
            frame = &mut frame => frame,
            () = until_overdue(&mut awaited, &mut oldest, grace) => {
                tracing::debug!("closing a connection whose request has timed out");
                return;
            }
        };
        match frame {
            Ok(Some(frame)) => {
                if oldest.is_none() {
                    oldest = awaited.recv().await;
                }
                let Some(responder) = oldest else { return };
                // Ignore a failed send: the caller may have been cancelled.
                drop(responder.send(frame));
            }
            Ok(None) => return,
            Err(error) => {
                tracing::debug!(%error, "a connection was lost while receiving");
                return;
            }
        }
    }
}

/// Waits until the oldest in-flight request has been cancelled by its caller and `grace` has then elapsed. The
/// request is taken from `awaited` and stored in `oldest`.
async fn until_overdue(
    awaited: &mut mpsc::Receiver<oneshot::Sender<Bytes>>,
    oldest: &mut Option<oneshot::Sender<Bytes>>,
    grace: &OnceLock<Duration>,
) {
    if let Some(responder) = awaited.recv().await {
        oldest.insert(responder).closed().await;
        if let Some(grace) = grace.get() {
            return tokio::time::sleep(*grace).await;
        }
    }
    std::future::pending().await
}
