//! The public keys of a JSON Web Key Set (RFC 7517).

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;

use super::encoding::{self, Object};
use super::token::{THUMBPRINTS, Token};
use crate::der;

/// The signature keys of an identity provider.
pub(super) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    kind: String,
    curve: Option<String>,
    algorithm: Option<String>,
    thumbprints: [Option<String>; 2],
    /// The public key, encoded as in an X.509 certificate, or `None` if the key is unsupported. An unsupported key
    /// can still be selected for a token, in which case the token is rejected.
    public: Option<Vec<u8>>,
}

impl KeySet {
    /// Parses a JWKS document. Encryption keys, symmetric keys and unknown key types are skipped.
    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        let document = encoding::object(json);
        let keys = document.as_ref().and_then(|document| document.get("keys")?.as_array()).ok_or(
            "the content is not a JSON Web Key Set: an object with `keys`, and with no name twice, is expected",
        )?;
        Ok(Self(keys.iter().filter_map(Value::as_object).filter_map(Key::parse).collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|key| key.public.is_none())
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.0.iter().any(|key| key.id.as_deref() == Some(id))
    }

    /// Selects the key to verify a token with, as Kafka does: by key type, key id and certificate thumbprints. If
    /// several keys match, their `alg` and curve break the tie. Returns `None` if the selected key has the wrong
    /// curve.
    pub(super) fn choose(&self, token: &Token<'_>) -> Option<&[u8]> {
        let algorithm = &token.algorithm;
        let is_named = |key: &&Key| {
            let mut thumbprints = key.thumbprints.iter().zip(&token.thumbprints);
            key.kind == algorithm.key_type
                && (token.key_id.is_none() || key.id == token.key_id)
                && thumbprints.all(|(own, wanted)| own.is_none() || wanted.is_none() || own == wanted)
        };
        let has_curve = |key: &&Key| key.curve.as_deref() == algorithm.curve;

        let mut keys = Vec::from_iter(self.0.iter().filter(is_named));
        if keys.len() > 1 {
            keys.retain(|key| key.algorithm.as_deref().is_none_or(|own| own == algorithm.name));
        }
        if keys.len() > 1 && algorithm.key_type == "EC" {
            keys.retain(has_curve);
        }
        keys.into_iter().next().filter(has_curve)?.public.as_deref()
    }
}

impl Key {
    fn parse(jwk: &Object) -> Option<Self> {
        // Reads a string field: `Some(None)` if it is absent, and `None` if it has the wrong type, which rejects
        // the key.
        let member = |name| encoding::text(jwk, name).ok().map(|value| value.map(str::to_owned));
        if member("use")?.is_some_and(|purpose| purpose != "sig")
            || encoding::texts(jwk, "key_ops").ok()?.is_some_and(|operations| !operations.contains(&"verify"))
        {
            return None;
        }

        let kind = member("kty")??;
        let curve = if kind == "RSA" { None } else { member("crv")? };
        let bytes = |name| encoding::base64(jwk.get(name)?.as_str()?);
        let point = |length| {
            Some([vec![4], coordinate(&bytes("x")?, length)?, coordinate(&bytes("y")?, length)?].concat())
        };
        let public = match (kind.as_str(), curve.as_deref()) {
            ("RSA", _) => {
                Some(der::element(der::SEQUENCE, &[integer(&bytes("n")?), integer(&bytes("e")?)].concat()))
            }
            ("EC", Some("P-256")) => Some(point(32)?),
            ("EC", Some("P-384")) => Some(point(48)?),
            ("EC", Some("P-521")) => Some(point(66)?),
            ("OKP", Some("Ed25519")) => Some(bytes("x")?),
            ("OKP", Some("Ed448")) => None,
            _ => return None,
        };

        let [sha1, sha256] = THUMBPRINTS.map(member);
        let mut thumbprints = [sha1?, sha256?];
        let chain = encoding::texts(jwk, "x5c").ok()?.unwrap_or_default();
        for (index, certificate) in chain.iter().enumerate() {
            let certificate = encoding::base64(certificate)?;
            let (_, parsed) = x509_parser::parse_x509_certificate(&certificate).ok()?;
            if index > 0 {
                continue;
            }
            if public.as_deref() != Some(&*parsed.public_key().subject_public_key.data) {
                return None;
            }
            for (thumbprint, hash) in thumbprints.iter_mut().zip([&SHA1_FOR_LEGACY_USE_ONLY, &SHA256]) {
                thumbprint.get_or_insert_with(|| URL_SAFE_NO_PAD.encode(digest(hash, &certificate)));
            }
        }
        Some(Self { id: member("kid")?, kind, curve, algorithm: member("alg")?, thumbprints, public })
    }
}

/// Strips leading zeros from a big-endian integer. Providers that encode a Java `BigInteger` may add a sign byte
/// or omit the padding.
fn magnitude(number: &[u8]) -> Vec<u8> {
    number.iter().copied().skip_while(|byte| *byte == 0).collect()
}

fn coordinate(number: &[u8], length: usize) -> Option<Vec<u8>> {
    let magnitude = magnitude(number);
    Some([vec![0; length.checked_sub(magnitude.len())?], magnitude].concat())
}

fn integer(number: &[u8]) -> Vec<u8> {
    let mut content = magnitude(number);
    if content.first().is_none_or(|byte| *byte >= 0x80) {
        content.insert(0, 0);
    }
    der::element(der::INTEGER, &content)
}
