//! The client's side of OAUTHBEARER.

use std::sync::Arc;

use super::login::Login;
use super::refreshed::Refreshed;
use super::{Http, SEPARATOR};
use crate::sasl::client::{ClientFactory, ClientState};
use crate::sasl::error::quoted;
use crate::sasl::login_module::LoginModule;
use crate::sasl::settings::Settings;
use crate::sasl::{AuthenticationError, Secret, SettingError};

pub(in crate::sasl) fn client(
    settings: &Settings<'_>,
    module: &LoginModule,
    http: &Arc<dyn Http>,
) -> Result<ClientFactory, SettingError> {
    let login = Arc::new(Login::start(settings, module, http)?);
    let pair = |(name, value): (String, Secret)| format!("{name}={}{SEPARATOR}", value.expose());
    let extensions: String = module.with_prefix("extension_").into_iter().map(pair).collect();
    Ok(Arc::new(move |_| {
        Box::new(Client { login: Arc::clone(&login), extensions: Some(extensions.clone()) })
    }))
}

struct Client {
    login: Arc<Refreshed<Login>>,
    /// The SASL extensions to send with the token; `None` once the token has been sent.
    extensions: Option<String>,
}

impl ClientState for Client {
    fn step(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError> {
        if let Some(extensions) = self.extensions.take() {
            let token = self.login.token().map_err(AuthenticationError::new)?;
            let message =
                format!("n,,{SEPARATOR}auth=Bearer {}{SEPARATOR}{extensions}{SEPARATOR}", token.expose());
            return Ok(Some(message.into()));
        }
        if challenge.is_empty() {
            return Ok(None);
        }
        self.login.note_refusal();
        let status = quoted(&String::from_utf8_lossy(challenge));
        Err(AuthenticationError::new(format!("the server refused the access token: {status}")))
    }
}
