//! The settings and the key of delegation tokens (KIP-48). A token's secret is the HMAC of its id, so the
//! metadata holds no secret.

use std::fmt;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::settings::{Properties, Settings, UNRESOLVED, is_unresolved};
use super::{Secret, SettingError};
use crate::Principal;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// The key from which delegation token secrets are derived (`delegation.token.secret.key`).
#[derive(Clone)]
pub struct TokenKey(Secret);

impl TokenKey {
    fn key(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA512, self.0.expose().as_bytes())
    }

    /// The secret of the token with this id.
    #[must_use]
    pub fn hmac(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.key(), token_id.as_bytes()).as_ref().to_vec()
    }

    /// Finds the token id whose HMAC is `secret`. Each comparison takes constant time.
    pub fn find<'a>(&self, mut ids: impl Iterator<Item = &'a str>, secret: &[u8]) -> Option<&'a str> {
        let key = self.key();
        ids.find(|id| hmac::verify(&key, id.as_bytes(), secret).is_ok())
    }

    /// The token's SCRAM password.
    #[must_use]
    pub fn password(&self, token_id: &str) -> Secret {
        Secret::new(STANDARD.encode(self.hmac(token_id)))
    }
}

impl fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The `delegation.token.*` settings.
#[derive(Clone, Debug)]
pub struct TokenSettings {
    /// `delegation.token.secret.key`; `None` disables delegation tokens.
    pub key: Option<TokenKey>,
    /// The longest time for which a token can be renewed.
    pub max_lifetime_ms: i64,
    /// The longest time for which a token is valid without a renewal.
    pub expiry_time_ms: i64,
    /// The time between removals of expired tokens.
    pub check_interval: Duration,
}

impl TokenSettings {
    /// Reads the settings.
    ///
    /// # Errors
    /// When a time is not a positive number, or the key is an unresolved variable.
    pub fn read(properties: &Properties) -> Result<Self, SettingError> {
        const KEYS: [&str; 2] = ["delegation.token.secret.key", "delegation.token.master.key"];
        let settings = Settings::new(properties, None);
        if let Some(key) = KEYS.into_iter().find(|key| settings.get(key).is_some_and(is_unresolved)) {
            return Err(settings.error(key, UNRESOLVED));
        }

        let positive = |key, default: i64| match settings.number(key, default) {
            Ok(time_ms) if time_ms > 0 => Ok(time_ms),
            _ => Err(settings.error(key, "a number from 1 up is expected")),
        };
        let check_interval_ms = positive("delegation.token.expiry.check.interval.ms", DAY_MS / 24)?;
        Ok(Self {
            key: settings.get("delegation.token.secret.key").map(|key| TokenKey(Secret::new(key))),
            max_lifetime_ms: positive("delegation.token.max.lifetime.ms", 7 * DAY_MS)?,
            expiry_time_ms: positive("delegation.token.expiry.time.ms", DAY_MS)?,
            check_interval: Duration::from_millis(check_interval_ms.unsigned_abs()),
        })
    }
}

/// Splits `Type:name`, the form of principals in token records.
#[must_use]
pub fn parse_principal(text: &str) -> Principal {
    let (kind, name) = text.split_once(':').unwrap_or(("", text));
    Principal { kind: kind.into(), name: name.into() }
}
