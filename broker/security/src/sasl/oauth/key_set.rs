//! The public keys of a JSON Web Key Set (RFC 7517).

use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::Value;

/// The signature keys of an identity provider.
pub(super) struct KeySet(Vec<Key>);

struct Key {
    id: Option<String>,
    /// The only algorithm that the key may be used with.
    algorithm: Option<Algorithm>,
    key: DecodingKey,
}

impl KeySet {
    /// Skips keys for encryption, symmetric keys and unknown kinds, since providers publish those too.
    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Document {
            keys: Vec<Value>,
        }
        let document: Document = serde_json::from_slice(json)
            .map_err(|_| "the content is not a JSON Web Key Set: an object with `keys` is expected")?;
        Ok(Self(document.keys.iter().filter_map(Key::parse).collect()))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.0.iter().any(|key| key.id.as_deref() == Some(id))
    }

    /// The keys that may have signed a token with this header.
    pub(super) fn candidates(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
    ) -> impl Iterator<Item = &DecodingKey> {
        let fits = move |key: &&Key| {
            id.is_none_or(|id| key.id.as_deref() == Some(id))
                && key.algorithm.is_none_or(|own| own == algorithm)
                && key.key.family().algorithms().contains(&algorithm)
        };
        self.0.iter().filter(fits).map(|key| &key.key)
    }
}

impl Key {
    fn parse(jwk: &Value) -> Option<Self> {
        let field = |name| jwk.get(name).and_then(Value::as_str);
        let operations = jwk.get("key_ops").and_then(Value::as_array);
        if field("use").is_some_and(|purpose| purpose != "sig")
            || operations.is_some_and(|operations| !operations.iter().any(|operation| operation == "verify"))
        {
            return None;
        }
        let key = match (field("kty")?, field("crv")) {
            ("RSA", _) => DecodingKey::from_rsa_components(field("n")?, field("e")?),
            ("EC", Some("P-256" | "P-384")) => DecodingKey::from_ec_components(field("x")?, field("y")?),
            ("OKP", Some("Ed25519")) => DecodingKey::from_ed_components(field("x")?),
            _ => return None,
        };
        let algorithm = field("alg").map(str::parse).transpose().ok()?;
        Some(Self { id: field("kid").map(str::to_owned), algorithm, key: key.ok()? })
    }
}
