//! Authenticates a client's connection, and does so again before the session expires (KIP-368).

use std::pin::Pin;
use std::time::Duration;
use std::{fmt, io};

use kafka_protocol::protocol::Request;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::{CallError, Client};
use crate::request::decode_response;

/// An authentication exchange that can be repeated.
pub trait Login: fmt::Debug + Send + Sync {
    /// Authenticates, and returns the lifetime of the session if it expires.
    fn run<'a>(
        &'a self,
        channel: LoginChannel<'a>,
    ) -> Pin<Box<dyn Future<Output = io::Result<Option<Duration>>> + Send + 'a>>;
}

/// Exclusive use of a connection during a [`Login`].
#[derive(Debug)]
pub struct LoginChannel<'a>(&'a Client);

impl LoginChannel<'_> {
    /// Like [`Client::call`].
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call<R: Request>(&self, request: R) -> Result<R::Response, CallError> {
        let version = self.0.version::<R>()?;
        let response = self.0.queue(request, version).await?;
        Ok(decode_response::<R>(self.0.receive(response).await?, version)?)
    }
}

#[derive(Debug)]
pub(super) struct Session {
    login: Box<dyn Login>,
    renewal: Option<Instant>,
    /// Whether a SASL exchange is unfinished. It stays set after a failed or cancelled login. The server may then
    /// still expect SASL messages, so the next request closes the connection instead of being sent.
    is_logging_in: bool,
}

impl Session {
    async fn renew(&mut self, client: &Client) -> io::Result<()> {
        let begun = Instant::now();
        self.is_logging_in = true;
        let lifetime = self.login.run(LoginChannel(client)).await?;
        self.is_logging_in = false;
        // Re-authenticate at three quarters of the lifetime, to leave time for requests that are still queued.
        self.renewal = lifetime.and_then(|lifetime| begun.checked_add(lifetime / 4 * 3));
        Ok(())
    }
}

impl Client {
    /// Authenticates the connection. Later requests re-authenticate first if the session is about to expire.
    ///
    /// # Errors
    /// When the login fails.
    pub async fn log_in(&mut self, login: Box<dyn Login>) -> io::Result<()> {
        let mut session = Session { login, renewal: None, is_logging_in: false };
        session.renew(self).await?;
        self.session = session.renewal.is_some().then(|| Mutex::new(session));
        Ok(())
    }

    pub(super) async fn valid_session(&self) -> Result<Option<MutexGuard<'_, Session>>, CallError> {
        let Some(session) = &self.session else { return Ok(None) };
        let mut session = session.lock().await;
        let is_due = session.renewal.is_some_and(|renewal| renewal <= Instant::now());
        if is_due
            && !session.is_logging_in
            && let Err(error) = session.renew(self).await
        {
            tracing::warn!(%error, "closing a connection: re-authentication failed");
        }
        if session.is_logging_in {
            self.connection.abort();
            return Err(CallError::Closed);
        }
        Ok(Some(session))
    }
}
