//! Reads from and writes to an accepted connection, either in plaintext or through TLS. Only the plaintext variant
//! gives access to the socket, so nothing can bypass TLS.

use std::io;
use std::time::Duration;

use security::tls::{Certificate, explain};
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use super::secure::Tls;
use super::service::Principal;

/// The read buffer size of a TLS connection: two TLS records. Unbuffered, rustls reads only 4 KiB per system call.
pub(super) const TLS_READ_BYTES: usize = 32 << 10;

pub(super) type Reader = Either<OwnedReadHalf, tokio::io::ReadHalf<TlsStream<BufReader<TcpStream>>>>;
pub(super) type TlsWriter = tokio::io::WriteHalf<TlsStream<BufReader<TcpStream>>>;

pub(super) enum Writer {
    Plaintext(OwnedWriteHalf),
    Tls(TlsWriter),
}

pub(super) struct Transport {
    pub(super) reader: Reader,
    pub(super) writer: Writer,
    /// The principal of the client's certificate.
    pub(super) principal: Option<Principal>,
}

/// The reason why a TLS handshake failed.
pub(super) enum HandshakeError {
    /// The connection was lost during the handshake, for example because the peer was a TCP health check.
    Lost(io::Error),
    Failed(String),
}

impl Transport {
    pub(super) fn plaintext(stream: TcpStream) -> Self {
        let (reader, writer) = stream.into_split();
        Self { reader: Either::Left(reader), writer: Writer::Plaintext(writer), principal: None }
    }

    /// Runs the TLS handshake. If `maps_principal` is set, the principal is derived from the client's certificate.
    pub(super) async fn accept(
        stream: TcpStream,
        tls: &Tls,
        maps_principal: bool,
        failure_delay: Duration,
    ) -> Result<Self, HandshakeError> {
        let config =
            tls.server.clone().ok_or_else(|| HandshakeError::Failed("there is no key store".to_owned()))?;
        let accepting = TlsAcceptor::from(config).accept(BufReader::with_capacity(TLS_READ_BYTES, stream));
        let stream = match accepting.into_fallible().await {
            Ok(stream) => stream,
            Err((error, mut stream)) => {
                let Some(reason) = tls_failure(&error) else { return Err(HandshakeError::Lost(error)) };
                // Drain the socket before closing it. Unread bytes would cause a reset, and the client would miss
                // the TLS alert.
                tokio::time::sleep(failure_delay).await;
                let _ = stream.shutdown().await;
                let _ =
                    tokio::time::timeout(failure_delay, tokio::io::copy(&mut stream, &mut tokio::io::sink()))
                        .await;
                return Err(HandshakeError::Failed(reason));
            }
        };
        let presented =
            stream.get_ref().1.peer_certificates().and_then(<[_]>::first).filter(|_| maps_principal);
        let principal =
            presented.map(|der| principal(der, tls)).transpose().map_err(HandshakeError::Failed)?;
        let (reader, writer) = tokio::io::split(stream);
        Ok(Self { reader: Either::Right(reader), writer: Writer::Tls(writer), principal })
    }
}

fn principal(der: &[u8], tls: &Tls) -> Result<Principal, String> {
    let subject = Certificate::parse(der).ok_or("the client's certificate is malformed")?.subject;
    let name = tls
        .rules
        .apply(&subject)
        .ok_or_else(|| format!("no rule of ssl.principal.mapping.rules matches {subject:?}"))?;
    Ok(Principal { kind: "User".into(), name: name.into() })
}

/// Describes the cause and remedy of a TLS error. Returns `None` for a network error.
pub(super) fn tls_failure(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref().map(explain)
}
