//! A signed JSON Web Token in compact form (RFC 7515), before its signature is checked.

use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

use super::encoding::{self, Object};

/// A signature algorithm of RFC 7518 or RFC 8037.
pub(super) struct Algorithm {
    pub(super) name: &'static str,
    pub(super) key_type: &'static str,
    pub(super) curve: Option<&'static str>,
    verification: &'static dyn VerificationAlgorithm,
}

impl Algorithm {
    /// Looks up an algorithm by its `alg` name. `none` and the shared-key algorithms are not accepted.
    fn named(name: &str) -> Option<Self> {
        let new = |name, key_type, curve, verification| Self { name, key_type, curve, verification };
        let all = [
            new("RS256", "RSA", None, &signature::RSA_PKCS1_2048_8192_SHA256),
            new("RS384", "RSA", None, &signature::RSA_PKCS1_2048_8192_SHA384),
            new("RS512", "RSA", None, &signature::RSA_PKCS1_2048_8192_SHA512),
            new("PS256", "RSA", None, &signature::RSA_PSS_2048_8192_SHA256),
            new("PS384", "RSA", None, &signature::RSA_PSS_2048_8192_SHA384),
            new("PS512", "RSA", None, &signature::RSA_PSS_2048_8192_SHA512),
            new("ES256", "EC", Some("P-256"), &signature::ECDSA_P256_SHA256_FIXED),
            new("ES384", "EC", Some("P-384"), &signature::ECDSA_P384_SHA384_FIXED),
            new("ES512", "EC", Some("P-521"), &signature::ECDSA_P521_SHA512_FIXED),
            new("EdDSA", "OKP", Some("Ed25519"), &signature::ED25519),
        ];
        all.into_iter().find(|algorithm| algorithm.name == name)
    }
}

/// The JWT header and JWK fields that hold a certificate's SHA-1 and SHA-256 thumbprints.
pub(super) const THUMBPRINTS: [&str; 2] = ["x5t", "x5t#S256"];

pub(super) struct Token<'a> {
    pub(super) algorithm: Algorithm,
    pub(super) key_id: Option<String>,
    pub(super) thumbprints: [Option<String>; 2],
    /// The header and the claims as they were signed.
    signed: &'a str,
    signature: Vec<u8>,
}

impl<'a> Token<'a> {
    /// Parses a token. An error message continues the sentence "the token ...", and never includes the token.
    pub(super) fn parse(text: &'a str) -> Result<Self, &'static str> {
        const MALFORMED: &str = "is not a signed JWT with a supported algorithm";
        let (signed, signature) = text.rsplit_once('.').ok_or(MALFORMED)?;
        let header = part(signed, 0).ok_or(MALFORMED)?;
        let member = |name| encoding::text(&header, name).map_err(|_| MALFORMED);

        if encoding::texts(&header, "crit").map_err(|_| MALFORMED)?.is_some_and(|names| !names.is_empty()) {
            return Err("has critical header extensions");
        }
        let is_nested =
            member("cty")?.is_some_and(|kind| ["jwt", "application/jwt"].contains(&&*kind.to_lowercase()));
        if is_nested || header.get("b64") == Some(&Value::Bool(false)) {
            return Err("does not have its claims as its payload");
        }

        let [sha1, sha256] = THUMBPRINTS.map(|name| member(name).map(|value| value.map(str::to_owned)));
        Ok(Self {
            algorithm: member("alg")?.and_then(Algorithm::named).ok_or(MALFORMED)?,
            key_id: member("kid")?.map(str::to_owned),
            thumbprints: [sha1?, sha256?],
            signed,
            signature: encoding::base64(signature).ok_or(MALFORMED)?,
        })
    }

    /// The claims, if `public_key` verifies the signature.
    pub(super) fn claims(&self, public_key: &[u8]) -> Result<Object, &'static str> {
        let key = UnparsedPublicKey::new(self.algorithm.verification, public_key);
        key.verify(self.signed.as_bytes(), &self.signature).map_err(|_| "has a wrong signature")?;
        part(self.signed, 1).filter(|_| self.signed.split('.').count() == 2).ok_or("is malformed")
    }
}

/// Decodes a token's claims without checking its signature. For clients, which only pass the token to a server.
pub(super) fn unverified_claims(token: &str) -> Option<Object> {
    part(token, 1)
}

fn part(token: &str, index: usize) -> Option<Object> {
    encoding::object(&encoding::base64(token.split('.').nth(index)?)?)
}
