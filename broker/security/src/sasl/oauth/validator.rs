//! Checks a token's signature and claims.

use std::fmt::Display;
use std::sync::Arc;

use super::claims::ClaimRules;
use super::endpoint::{Endpoint, Http};
use super::key_cache::{KeyCache, URL_KEY};
use super::refreshed::Refreshed;
use super::token::Token;
use crate::sasl::error::quoted;
use crate::sasl::login_module::LoginModule;
use crate::sasl::settings::Settings;
use crate::sasl::{AuthenticationError, Identity, SettingError, now_ms};

pub(super) struct Validator {
    keys: Refreshed<KeyCache>,
    rules: ClaimRules,
}

impl Validator {
    pub(super) fn new(
        settings: &Settings<'_>,
        module: &LoginModule,
        http: &Arc<dyn Http>,
    ) -> Result<Self, SettingError> {
        let endpoint = Endpoint::read(settings, URL_KEY, module, http)?.ok_or_else(|| {
            settings.error(
                URL_KEY,
                "OAUTHBEARER is enabled, and needs the provider's keys: unsigned tokens are never accepted",
            )
        })?;
        Ok(Self { rules: ClaimRules::read(settings)?, keys: KeyCache::load(settings, endpoint)? })
    }

    pub(super) fn validate(&self, token: &str) -> Result<Identity, AuthenticationError> {
        let token = Token::parse(token).map_err(refusal)?;
        let id = token.key_id.as_deref();
        let keys = self.keys.keys(id);
        let key = keys.choose(&token).ok_or_else(|| {
            AuthenticationError::new(format!(
                "no {} key has the id {}",
                token.algorithm.name,
                quoted(id.unwrap_or_default())
            ))
        })?;
        let claims = token.claims(key).map_err(refusal)?;
        self.rules.check(&claims, now_ms() / 1000).map_err(refusal)
    }
}

fn refusal(fault: impl Display) -> AuthenticationError {
    AuthenticationError::new(format!("the token {fault}"))
}
