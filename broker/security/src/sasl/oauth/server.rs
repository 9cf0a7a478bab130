//! The server's side of OAUTHBEARER.

use std::sync::Arc;

use super::validator::Validator;
use super::{Http, SEPARATOR};
use crate::sasl::error::utf8;
use crate::sasl::login_module::LoginModule;
use crate::sasl::plain::check_authorization_id;
use crate::sasl::scram::{Header, split_header};
use crate::sasl::server::{ServerFactory, ServerState};
use crate::sasl::settings::Settings;
use crate::sasl::{AuthenticationError, ServerStep, SettingError};

const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;
/// The longest token. Its header is parsed before the signature is checked.
const TOKEN_BYTES_MAX: usize = 128 << 10;

pub(in crate::sasl) fn server(
    settings: &Settings<'_>,
    module: &LoginModule,
    http: &Arc<dyn Http>,
) -> Result<ServerFactory, SettingError> {
    let validator = Arc::new(Validator::new(settings, module, http)?);
    Ok(Box::new(move || Box::new(Server { validator: Arc::clone(&validator), failure: None })))
}

struct Server {
    validator: Arc<Validator>,
    /// A refused token is first reported in a challenge. The exchange fails at the client's acknowledgement.
    failure: Option<AuthenticationError>,
}

impl ServerState for Server {
    fn is_slow(&self) -> bool {
        self.failure.is_none()
    }

    fn step(&mut self, message: &[u8]) -> Result<ServerStep, AuthenticationError> {
        if let Some(failure) = self.failure.take() {
            return Err(failure.telling(INVALID_TOKEN));
        }
        let (header, token) =
            parse(utf8(message)?).ok_or_else(|| AuthenticationError::malformed("OAUTHBEARER message"))?;
        match self.validator.validate(token) {
            Ok(identity) => {
                check_authorization_id(&header.authorization_id, &identity.principal.name)?;
                Ok(ServerStep::Done { response: Vec::new(), identity })
            }
            Err(failure) => {
                self.failure = Some(failure);
                Ok(ServerStep::Challenge(INVALID_TOKEN.into()))
            }
        }
    }
}

/// The header and the token. Extensions are ignored, as by Kafka's validator.
fn parse(message: &str) -> Option<(Header<'_>, &str)> {
    let (header, rest) = split_header(message)?;
    let pairs = rest.strip_prefix(SEPARATOR)?.strip_suffix(SEPARATOR)?.strip_suffix(SEPARATOR)?;
    let (scheme, token) =
        pairs.split(SEPARATOR).find_map(|pair| pair.strip_prefix("auth="))?.split_once(' ')?;
    (scheme.eq_ignore_ascii_case("bearer") && token.len() <= TOKEN_BYTES_MAX)
        .then(|| (header, token.trim_start()))
}
