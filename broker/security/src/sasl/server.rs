//! The server side of SASL authentication, for any mechanism.

use std::fmt;
use std::sync::Arc;

use wire::records::metadata::{DelegationTokenRecord, UserScramCredentialRecord};

use super::login_module::LoginModule;
use super::settings::{Properties, Settings};
use super::{AuthenticationError, Http, Mechanism, ScramHash, SettingError, TokenSettings};
use super::{gssapi, oauth, plain, scram};
use crate::Principal;

/// The credentials that are stored in the cluster's metadata.
pub trait Credentials: Send + Sync {
    /// A user's salted password.
    fn scram(&self, user: &str, hash: ScramHash) -> Option<Arc<UserScramCredentialRecord>>;

    /// A delegation token, whether it has expired or not.
    fn token(&self, id: &str) -> Option<Arc<DelegationTokenRecord>>;
}

/// The result of a successful exchange.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The client's principal. For a delegation token, its owner.
    pub principal: Principal,
    /// Whether the client used a delegation token.
    pub by_token: bool,
    /// The credential's expiry in Unix milliseconds, if it has one.
    pub expires_ms: Option<i64>,
}

impl Identity {
    pub(super) fn user(name: &str) -> Self {
        Self {
            principal: Principal { kind: "User".into(), name: name.into() },
            by_token: false,
            expires_ms: None,
        }
    }
}

/// The server's reaction to one message.
pub enum ServerStep {
    /// Send this, and wait for the client's next message.
    Challenge(Vec<u8>),
    /// The client is authenticated.
    Done {
        /// The last message to send. It may be empty.
        response: Vec<u8>,
        /// The authenticated identity of the client.
        identity: Identity,
    },
}

impl fmt::Debug for ServerStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Challenge(_) => f.write_str("Challenge"),
            Self::Done { identity, .. } => f.debug_tuple("Done").field(identity).finish(),
        }
    }
}

/// One mechanism's state during one exchange.
pub(super) trait ServerState: Send + Sync {
    fn is_slow(&self) -> bool;

    fn step(&mut self, message: &[u8]) -> Result<ServerStep, AuthenticationError>;
}

/// Creates the server's initial state for a SASL authentication.
pub(super) type ServerFactory = Box<dyn Fn() -> Box<dyn ServerState> + Send + Sync>;

/// The enabled mechanisms of one listener.
pub struct SaslServer {
    factories: Vec<(Mechanism, ServerFactory)>,
}

impl SaslServer {
    /// Reads a listener's settings. Blocks while it loads JWKS keys and keytabs.
    ///
    /// # Errors
    /// When the settings of an enabled mechanism are incomplete, invalid or unsupported.
    pub fn new(
        properties: &Properties,
        listener: &str,
        credentials: &Arc<dyn Credentials>,
        http: &Arc<dyn Http>,
    ) -> Result<Self, SettingError> {
        let (server, failure) = Self::with_usable(properties, listener, credentials, http)?;
        failure.map_or(Ok(server), Err)
    }

    /// Like [`new`](Self::new), but leaves out the mechanisms whose settings fail, and returns the first such error.
    ///
    /// # Errors
    /// When a setting that all mechanisms share is invalid.
    pub fn with_usable(
        properties: &Properties,
        listener: &str,
        credentials: &Arc<dyn Credentials>,
        http: &Arc<dyn Http>,
    ) -> Result<(Self, Option<SettingError>), SettingError> {
        let settings = Settings::new(properties, Some(listener));
        let token_key = TokenSettings::read(properties)?.key;
        let load = |mechanism| {
            let settings = settings.of(mechanism)?;
            let module = LoginModule::find(&settings, mechanism)?;
            let scram = |hash| Ok(scram::server(hash, Arc::clone(credentials), token_key.clone()));
            match mechanism {
                Mechanism::Plain => plain::server(&module),
                Mechanism::ScramSha256 => scram(ScramHash::Sha256),
                Mechanism::ScramSha512 => scram(ScramHash::Sha512),
                Mechanism::OauthBearer => oauth::server(&settings, &module, http),
                Mechanism::Gssapi => gssapi::server(&settings, &module),
            }
        };
        let mut factories = Vec::new();
        let (mechanisms, mut failure) = enabled(&settings);
        for mechanism in mechanisms {
            match load(mechanism) {
                Ok(factory) => factories.push((mechanism, factory)),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Ok((Self { factories }, failure))
    }

    /// The enabled mechanisms, in the configured order.
    #[must_use]
    pub fn mechanisms(&self) -> Vec<Mechanism> {
        self.factories.iter().map(|(mechanism, _)| *mechanism).collect()
    }

    /// Begins an exchange, if the mechanism is enabled.
    #[must_use]
    pub fn begin(&self, mechanism: &str) -> Option<ServerExchange> {
        let (mechanism, factory) = self.factories.iter().find(|(enabled, _)| enabled.name() == mechanism)?;
        Some(ServerExchange { mechanism: *mechanism, state: Some(factory()) })
    }
}

impl fmt::Debug for SaslServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SaslServer").field(&self.mechanisms()).finish()
    }
}

/// The enabled mechanisms, and the error for the first unknown name among them.
fn enabled(settings: &Settings<'_>) -> (Vec<Mechanism>, Option<SettingError>) {
    const KEY: &str = "sasl.enabled.mechanisms";
    let mut mechanisms = Vec::new();
    let mut failure = None;
    for name in settings.list(KEY) {
        match Mechanism::parse(name) {
            Ok(mechanism) if mechanisms.contains(&mechanism) => {}
            Ok(mechanism) => mechanisms.push(mechanism),
            Err(reason) => failure = failure.or(Some(settings.error(KEY, reason))),
        }
    }
    if mechanisms.is_empty() && failure.is_none() {
        mechanisms.push(Mechanism::Gssapi);
    }
    (mechanisms, failure)
}

/// The server's state for one SASL authentication exchange with a client.
pub struct ServerExchange {
    mechanism: Mechanism,
    /// The mechanism's state. Cleared on success or failure, so that a client cannot answer one challenge twice.
    state: Option<Box<dyn ServerState>>,
}

impl ServerExchange {
    /// The mechanism in use.
    #[must_use]
    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Whether the next step may block.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.is_slow())
    }

    /// Takes the client's next message.
    ///
    /// # Errors
    /// When the client is refused, which ends the exchange.
    pub fn step(&mut self, message: &[u8]) -> Result<ServerStep, AuthenticationError> {
        let mut state = self.state.take().ok_or_else(AuthenticationError::finished)?;
        let step = state.step(message).map_err(|error| {
            error.telling(format!(
                "Authentication failed during authentication due to invalid credentials with SASL mechanism {}",
                self.mechanism
            ))
        })?;
        if matches!(step, ServerStep::Challenge(_)) {
            self.state = Some(state);
        }
        Ok(step)
    }
}

impl fmt::Debug for ServerExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServerExchange").field(&self.mechanism).finish()
    }
}
