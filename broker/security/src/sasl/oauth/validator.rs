//! Checks a token's signature and claims.

use std::sync::Arc;

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Validation};
use serde_json::Value;

use super::endpoint::{Endpoint, Http};
use super::key_cache::{KeyCache, URL_KEY};
use crate::sasl::error::quoted;
use crate::sasl::login_module::LoginModule;
use crate::sasl::settings::Settings;
use crate::sasl::{AuthenticationError, Identity, SettingError};

/// The library subtracts the skew from the time of day, which must not underflow.
const SKEW_SECONDS_MAX: u64 = 365 * 24 * 60 * 60;

pub(super) struct Validator {
    keys: KeyCache,
    rules: Validation,
    subject_claim: String,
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
        let subject_claim = settings.get("sasl.oauthbearer.sub.claim.name").unwrap_or("sub").to_owned();
        Ok(Self { rules: rules(settings)?, keys: KeyCache::load(settings, endpoint)?, subject_claim })
    }

    pub(super) fn validate(&self, token: &str) -> Result<Identity, AuthenticationError> {
        let claims = self.verified_claims(token)?;
        let missing = |name: &str| AuthenticationError::new(format!("the token has no valid `{name}` claim"));
        let time = |name| claims.get(name).and_then(Value::as_f64).ok_or_else(|| missing(name));
        time("iat")?;
        // The library would also accept a list of issuers.
        if claims.get("iss").is_some_and(|issuer| !issuer.is_string()) {
            return Err(missing("iss"));
        }
        let subject = claims.get(&self.subject_claim).and_then(Value::as_str).map(str::trim);
        let subject =
            subject.filter(|subject| !subject.is_empty()).ok_or_else(|| missing(&self.subject_claim))?;
        Ok(Identity { expires_ms: Some((time("exp")? * 1000.0) as i64), ..Identity::user(subject) })
    }

    fn verified_claims(&self, token: &str) -> Result<Value, AuthenticationError> {
        let header = jsonwebtoken::decode_header(token).map_err(|_| {
            AuthenticationError::new("the token is not a signed JWT with a supported algorithm")
        })?;
        if header.crit.is_some() {
            return Err(AuthenticationError::new("the token has critical header extensions"));
        }
        let mut rules = self.rules.clone();
        rules.algorithms = vec![header.alg];
        let id = header.kid.as_deref();
        let mut cause = format!("no {:?} key has the id {}", header.alg, quoted(id.unwrap_or_default()));
        for key in self.keys.keys(id).candidates(id, header.alg) {
            match jsonwebtoken::decode(token, key, &rules) {
                Ok(data) => return Ok(data.claims),
                Err(error) => {
                    cause = describe(error.kind());
                    if *error.kind() != ErrorKind::InvalidSignature {
                        break;
                    }
                }
            }
        }
        Err(AuthenticationError::new(cause))
    }
}

/// The library's own texts may quote the token.
fn describe(error: &ErrorKind) -> String {
    let fault = match error {
        ErrorKind::InvalidSignature => "has a wrong signature",
        ErrorKind::ExpiredSignature => "has expired",
        ErrorKind::ImmatureSignature => "is not valid yet",
        ErrorKind::InvalidIssuer => "is from another issuer than sasl.oauthbearer.expected.issuer",
        ErrorKind::InvalidAudience => "is for another audience than sasl.oauthbearer.expected.audience",
        ErrorKind::MissingRequiredClaim(name) => &format!("has no valid `{name}` claim"),
        _ => "is malformed",
    };
    format!("the token {fault}")
}

fn rules(settings: &Settings<'_>) -> Result<Validation, SettingError> {
    let mut rules = Validation::new(Algorithm::RS256);
    rules.validate_nbf = true;
    rules.leeway = settings.number("sasl.oauthbearer.clock.skew.seconds", 30)?.min(SKEW_SECONDS_MAX);
    let audiences = settings.list("sasl.oauthbearer.expected.audience");
    let issuers = Vec::from_iter(settings.get("sasl.oauthbearer.expected.issuer"));
    for (name, claim, expected, rule) in
        [("audience", "aud", audiences, &mut rules.aud), ("issuer", "iss", issuers, &mut rules.iss)]
    {
        let waiver = format!("sasl.oauthbearer.allow.unverified.{name}");
        if !expected.is_empty() {
            *rule = Some(expected.into_iter().map(str::to_owned).collect());
            // Otherwise the library checks the claim only if the token has it.
            rules.required_spec_claims.insert(claim.to_owned());
        } else if settings.flag(&waiver)? {
            tracing::warn!("{waiver} is true: OAUTHBEARER accepts tokens with any {name}");
        } else {
            let reason = format!("OAUTHBEARER needs the {name} of this cluster's tokens, or {waiver}=true");
            return Err(settings.error(&format!("sasl.oauthbearer.expected.{name}"), reason));
        }
    }
    rules.validate_aud = rules.aud.is_some();
    Ok(rules)
}
