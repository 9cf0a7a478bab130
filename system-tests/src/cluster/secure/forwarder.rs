//! Carries plaintext connections from this machine to a SASL_SSL listener.
//!
//! The forwarder is needed because the test runner's librdkafka is built without OpenSSL. For each client connection,
//! it opens a TLS connection, logs in with SASL PLAIN, and then copies bytes unchanged.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use kafka_protocol::messages::{ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional_with_sizes};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{APPLICATION, OPERATOR, password_of};
use crate::clients::operator::{CLIENT_ID, encode};

const BUFFER_BYTES: usize = 64 << 10;
/// The default of `socket.request.max.bytes`.
const FRAME_BYTES_MAX: u32 = 100 << 20;
/// The offset of the client ID in a request header, after the API key, version and correlation ID.
const CLIENT_ID_OFFSET: usize = 8;

/// Opens authenticated connections to the brokers of one cluster.
pub(super) struct Connector {
    tls: TlsConnector,
    secret: String,
}

impl Connector {
    pub(super) fn new(authority: CertificateDer<'static>, secret: String) -> anyhow::Result<Self> {
        let mut roots = RootCertStore::empty();
        roots.add(authority)?;
        let config =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
                .with_safe_default_protocol_versions()?
                .with_root_certificates(roots)
                .with_no_client_auth();
        Ok(Self { tls: Arc::new(config).into(), secret })
    }

    pub(super) async fn log_in(
        &self,
        broker: SocketAddr,
        user: &str,
    ) -> anyhow::Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(broker).await?;
        stream.set_nodelay(true)?;
        let mut stream = self.tls.connect(broker.ip().into(), stream).await?;
        let handshake = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str("PLAIN"));
        let code = call(&mut stream, &handshake, 1).await?.error_code;
        ensure!(code == 0, "{broker} refuses SASL PLAIN with error {code}");
        let token = format!("\0{user}\0{}", password_of(user, &self.secret));
        let authenticate = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        let code = call(&mut stream, &authenticate, 2).await?.error_code;
        ensure!(code == 0, "{broker} refuses the login of {user} with error {code}");
        Ok(stream)
    }
}

pub(super) async fn serve(listener: TcpListener, broker: SocketAddr, connector: Arc<Connector>) {
    while let Ok((client, _)) = listener.accept().await {
        let connector = Arc::clone(&connector);
        // Errors, such as a node being down, are ignored: the client just sees its connection close.
        tokio::spawn(async move { forward(client, broker, &connector).await });
    }
}

async fn forward(mut client: TcpStream, broker: SocketAddr, connector: &Connector) -> anyhow::Result<()> {
    client.set_nodelay(true)?;
    let request = read_frame(&mut client).await?;
    let user = if client_id(&request) == Some(CLIENT_ID.as_bytes()) { OPERATOR } else { APPLICATION };
    let mut stream = connector.log_in(broker, user).await?;
    stream.write_u32(u32::try_from(request.len())?).await?;
    stream.write_all(&request).await?;
    stream.flush().await?;
    copy_bidirectional_with_sizes(&mut client, &mut stream, BUFFER_BYTES, BUFFER_BYTES).await?;
    Ok(())
}

fn client_id(request: &[u8]) -> Option<&[u8]> {
    let (length, rest) = request.get(CLIENT_ID_OFFSET..)?.split_first_chunk()?;
    rest.get(..usize::from(u16::from_be_bytes(*length)))
}

/// Sends a request and reads its response.
pub(super) async fn call<R: Request<Response: Decodable + HeaderVersion>>(
    stream: &mut TlsStream<TcpStream>,
    request: &R,
    version: i16,
) -> anyhow::Result<R::Response> {
    stream.write_all(&encode(request, version)?).await?;
    stream.flush().await?;
    let mut response = read_frame(stream).await.context("reading a response")?;
    ResponseHeader::decode(&mut response, R::Response::header_version(version))?;
    R::Response::decode(&mut response, version)
}

async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> anyhow::Result<Bytes> {
    let length = stream.read_u32().await?;
    ensure!(length <= FRAME_BYTES_MAX, "a frame of {length} bytes");
    let mut frame = vec![0; usize::try_from(length)?];
    stream.read_exact(&mut frame).await?;
    Ok(frame.into())
}
