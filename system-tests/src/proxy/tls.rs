//! A layer that carries plaintext connections to a SASL_SSL listener.
//!
//! It is needed because the test runner's librdkafka is built without OpenSSL. For each client connection, it starts
//! TLS, logs in with SASL PLAIN, and then copies bytes unchanged.

use std::future::ready;

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::frames::{read_frame, write_frame};
use super::header::Header;
use super::{Layer, chunks};
use crate::protocol::security::plain_login;

pub(crate) struct Tls<F> {
    pub(crate) connector: TlsConnector,
    /// Returns the user and the password for the client ID of a connection's first request.
    pub(crate) credentials: F,
}

impl<F: Fn(&str) -> (&'static str, String) + Send + Sync + 'static> Layer for Tls<F> {
    async fn relay(&self, mut client: TcpStream, node: TcpStream) -> anyhow::Result<()> {
        let first = read_frame(&mut client).await?;
        let (user, password) =
            (self.credentials)(Header::parse(&first).map_or("", |header| header.client_id));

        let mut node = self.connector.connect(node.peer_addr()?.ip().into(), node).await?;
        for (request, check) in plain_login(user, &password)? {
            node.write_all(&request).await?;
            node.flush().await?;
            check(read_frame(&mut node).await?.into())?;
        }
        write_frame(&mut node, &first).await?;
        chunks::relay(client, node, 1, || ready(Ok(()))).await
    }
}
