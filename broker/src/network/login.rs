//! The SASL exchange of an outgoing connection.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;
use security::sasl::SaslClient;
use wire::client::{Login, LoginChannel};

use crate::credentials::client_step;

#[derive(Debug)]
pub(super) struct SaslLogin {
    pub(super) client: SaslClient,
    /// The server's host name, which Kerberos needs for the service principal.
    pub(super) host: String,
}

impl Login for SaslLogin {
    fn run<'a>(&'a self, channel: LoginChannel<'a>) -> BoxFuture<'a, io::Result<Option<Duration>>> {
        self.authenticate(channel).boxed()
    }
}

impl SaslLogin {
    async fn authenticate(&self, channel: LoginChannel<'_>) -> io::Result<Option<Duration>> {
        let mechanism = self.client.mechanism();
        let denied = |reason: &dyn std::fmt::Display| {
            io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("SASL authentication with {mechanism} failed: {reason}"),
            )
        };
        let request =
            SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism.name()));
        let response = channel.call(request).await.map_err(io::Error::other)?;
        if response.error_code != 0 {
            return Err(denied(&format!("the listener offers the mechanisms {:?}", response.mechanisms)));
        }
        let mut exchange = self.client.begin(&self.host);
        let mut challenge = Bytes::new();
        let mut lifetime_ms = 0;
        loop {
            let (next, token) = client_step(exchange, challenge).await.map_err(|error| denied(&error))?;
            let Some(token) = token else {
                return Ok(u64::try_from(lifetime_ms)
                    .ok()
                    .filter(|time| *time > 0)
                    .map(Duration::from_millis));
            };
            let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
            let response = channel.call(request).await.map_err(io::Error::other)?;
            if response.error_code != 0 {
                return Err(denied(&response.error_message.unwrap_or_default().escape_debug()));
            }
            (exchange, challenge, lifetime_ms) = (next, response.auth_bytes, response.session_lifetime_ms);
        }
    }
}
