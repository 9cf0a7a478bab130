//! Checks the claims of a verified token, as Kafka's `BrokerJwtValidator` does.

use std::collections::BTreeSet;

use serde_json::Value;

use super::encoding::{self, Object};
use crate::sasl::settings::Settings;
use crate::sasl::{Identity, SettingError};

/// The maximum remaining lifetime of a token, about 292 years. Kafka refuses longer lifetimes, because they overflow
/// a 64-bit count of nanoseconds.
const LIFETIME_SECONDS_MAX: i64 = i64::MAX / 1_000_000_000;

/// The reason why a token is refused. The message continues the sentence "the token ...", and never includes the
/// token.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClaimError<'a> {
    #[error("has no valid `{0}` claim")]
    Invalid(&'a str),
    #[error("has expired")]
    Expired,
    #[error("is not valid yet")]
    NotValidYet,
    #[error("expires before its `{0}` claim")]
    ExpiresBefore(&'a str),
    #[error("is from another issuer than sasl.oauthbearer.expected.issuer")]
    Issuer,
    #[error("is for another audience than sasl.oauthbearer.expected.audience")]
    Audience,
}

pub(super) struct ClaimRules {
    /// The accepted audiences. Empty if any audience is accepted.
    audiences: Vec<String>,
    issuer: Option<String>,
    skew_s: i64,
    subject_claim: String,
    scope_claim: String,
}

impl ClaimRules {
    pub(super) fn read(settings: &Settings<'_>) -> Result<Self, SettingError> {
        let audiences = settings.list("sasl.oauthbearer.expected.audience");
        let issuer = settings.get("sasl.oauthbearer.expected.issuer");
        for (name, is_set) in [("audience", !audiences.is_empty()), ("issuer", issuer.is_some())] {
            if !is_set {
                check_waived(settings, name)?;
            }
        }
        Ok(Self {
            audiences: audiences.into_iter().map(str::to_owned).collect(),
            issuer: issuer.map(str::to_owned),
            skew_s: settings.number::<u32>("sasl.oauthbearer.clock.skew.seconds", 30)?.into(),
            subject_claim: claim_name(settings, "sasl.oauthbearer.sub.claim.name", "sub")?,
            scope_claim: claim_name(settings, "sasl.oauthbearer.scope.claim.name", "scope")?,
        })
    }

    pub(super) fn check(&self, claims: &Object, now_s: i64) -> Result<Identity, ClaimError<'_>> {
        let expires_ms = self.check_times(claims, now_s)?;
        self.check_parties(claims)?;
        self.check_scopes(claims)?;

        text(claims, "jti")?;
        text(claims, "sub")?;
        let subject = text(claims, &self.subject_claim)?.map(trim).filter(|subject| !subject.is_empty());
        let subject = subject.ok_or(ClaimError::Invalid(&self.subject_claim))?;
        Ok(Identity { expires_ms: Some(expires_ms), ..Identity::user(subject) })
    }

    /// Validates the `exp`, `iat` and `nbf` claims, and returns the token's expiry in Unix milliseconds.
    fn check_times(&self, claims: &Object, now_s: i64) -> Result<i64, ClaimError<'static>> {
        let expires_s = seconds(claims, "exp")?.ok_or(ClaimError::Invalid("exp"))?;
        let issued_s = seconds(claims, "iat")?.filter(|time| *time >= 0).ok_or(ClaimError::Invalid("iat"))?;
        let starts_s = seconds(claims, "nbf")?.unwrap_or(i64::MIN);

        if now_s - self.skew_s >= expires_s {
            return Err(ClaimError::Expired);
        }
        if now_s + self.skew_s < starts_s {
            return Err(ClaimError::NotValidYet);
        }
        for (name, time_s) in [("iat", issued_s), ("nbf", starts_s)] {
            if expires_s < time_s {
                return Err(ClaimError::ExpiresBefore(name));
            }
        }
        if expires_s - now_s > LIFETIME_SECONDS_MAX {
            return Err(ClaimError::Invalid("exp"));
        }
        Ok(expires_s * 1000)
    }

    fn check_parties(&self, claims: &Object) -> Result<(), ClaimError<'static>> {
        let issuer = text(claims, "iss")?;
        if let Some(expected) = &self.issuer
            && issuer.ok_or(ClaimError::Invalid("iss"))? != expected
        {
            return Err(ClaimError::Issuer);
        }
        if self.audiences.is_empty() {
            return Ok(());
        }

        let audiences = match claims.get("aud") {
            Some(Value::String(audience)) => vec![audience.as_str()],
            _ => encoding::texts(claims, "aud").ok().flatten().ok_or(ClaimError::Invalid("aud"))?,
        };
        let is_expected = self.audiences.iter().any(|expected| audiences.contains(&expected.as_str()));
        if is_expected { Ok(()) } else { Err(ClaimError::Audience) }
    }

    /// Rejects blank or duplicate scopes, as Kafka does, although scopes play no part in authorization.
    fn check_scopes(&self, claims: &Object) -> Result<(), ClaimError<'_>> {
        let scopes = match claims.get(&self.scope_claim) {
            Some(Value::Array(scopes)) => scopes.as_slice(),
            Some(scope @ Value::String(_)) => std::slice::from_ref(scope),
            _ => &[],
        };
        let mut seen = BTreeSet::new();
        let are_valid = scopes
            .iter()
            .all(|scope| scope.as_str().map(trim).is_some_and(|it| !it.is_empty() && seen.insert(it)));
        if are_valid { Ok(()) } else { Err(ClaimError::Invalid(&self.scope_claim)) }
    }
}

fn check_waived(settings: &Settings<'_>, name: &str) -> Result<(), SettingError> {
    let waiver = format!("sasl.oauthbearer.allow.unverified.{name}");
    if !settings.flag(&waiver)? {
        let reason = format!("OAUTHBEARER needs the {name} of this cluster's tokens, or {waiver}=true");
        return Err(settings.error(&format!("sasl.oauthbearer.expected.{name}"), reason));
    }
    tracing::warn!("{waiver} is true: OAUTHBEARER accepts tokens with any {name}");
    Ok(())
}

/// The claim name configured at `key`. A blank value is an error, because falling back to the default claim could
/// identify the wrong user.
fn claim_name(settings: &Settings<'_>, key: &str, default: &str) -> Result<String, SettingError> {
    match settings.get(key) {
        None if settings.has(key) => Err(settings.error(key, "the name of a claim is expected")),
        name => Ok(name.unwrap_or(default).to_owned()),
    }
}

fn text<'a, 'n>(claims: &'a Object, name: &'n str) -> Result<Option<&'a str>, ClaimError<'n>> {
    encoding::text(claims, name).map_err(|_| ClaimError::Invalid(name))
}

fn seconds(claims: &Object, name: &'static str) -> Result<Option<i64>, ClaimError<'static>> {
    match claims.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(time) => time.as_f64().map(|time| Some(time as i64)).ok_or(ClaimError::Invalid(name)),
    }
}

/// Trims like Java's `String.trim`. Rust's `trim` also removes Unicode spaces, so a subject padded with them could
/// impersonate `admin`.
fn trim(text: &str) -> &str {
    text.trim_matches(|letter| letter <= ' ')
}
