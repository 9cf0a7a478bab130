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
/// The maximum token size. It bounds the parsing that is done before the signature is checked.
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
    /// The pending error for a rejected token. RFC 7628 has the server send an error challenge first, and fail
    /// only after the client acknowledges it.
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

/// Parses the client's first message into its GS2 header and bearer token. SASL extensions are ignored, as in
/// Kafka's validator.
fn parse(message: &str) -> Option<(Header<'_>, &str)> {
    let (header, rest) =
        split_header(message).filter(|(header, _)| header.text.starts_with('n') && header.text.is_ascii())?;
    if header.text.ends_with(",a=,") {
        return None;
    }
    let pairs = rest.strip_prefix(SEPARATOR)?.strip_suffix(SEPARATOR)?.strip_suffix(SEPARATOR)?;
    let pairs: Vec<_> = pairs.split(SEPARATOR).map(pair).collect::<Option<_>>()?;

    let (scheme, token) = pairs.into_iter().rfind(|(key, _)| *key == "auth")?.1.split_once(' ')?;
    let token = token.trim_start_matches(' ');
    let is_token = token
        .trim_end_matches('=')
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-._~+/".contains(&byte));
    (scheme.eq_ignore_ascii_case("bearer") && is_token && token.len() <= TOKEN_BYTES_MAX)
        .then_some((header, token))
}

fn pair(text: &str) -> Option<(&str, &str)> {
    let (key, value) = text.split_once('=')?;
    let is_key = !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic());
    let is_value =
        !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte));
    (is_key && is_value).then_some((key, value))
}
