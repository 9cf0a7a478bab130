//! An identity provider in memory.

use std::io;
use std::sync::Arc;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use security::sasl::{Http, HttpRequest};
use serde_json::{Value, json};

use super::fixture::now_s;

pub(crate) struct Provider {
    /// The current signing key and its key id. The JWKS contains only this key.
    key: Mutex<(String, EcdsaKeyPair)>,
    pub(crate) is_down: Mutex<bool>,
    /// Requests hang while a test holds this lock.
    pub(crate) gate: Mutex<()>,
    /// The lifetime that is stated for the next tokens, which are then opaque and numbered.
    pub(crate) opaque_lifetime_s: Mutex<Option<u64>>,
    pub(crate) requests: Mutex<Vec<HttpRequest>>,
}

pub(crate) fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// The claims of a valid token.
pub(crate) fn claims() -> Value {
    json!({"sub": "alice", "iss": "provider", "aud": ["other", "kafka"], "iat": now_s(), "exp": now_s() + 3600})
}

fn new_key(id: &str) -> (String, EcdsaKeyPair) {
    (id.to_owned(), EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap())
}

impl Provider {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            key: new_key("first").into(),
            is_down: false.into(),
            gate: Mutex::default(),
            opaque_lifetime_s: Mutex::default(),
            requests: Mutex::default(),
        })
    }

    pub(crate) fn rotate(&self, id: &str) {
        *self.key.lock() = new_key(id);
    }

    pub(crate) fn key_set(&self) -> String {
        let (id, key) = &*self.key.lock();
        let (x, y) = key.public_key().as_ref()[1..].split_at(32);
        let own = json!({"kty": "EC", "crv": "P-256", "kid": id, "x": encode(x), "y": encode(y)});
        json!({"keys": [{"kty": "oct", "kid": "shared", "k": encode("shared")}, {"kty": "new"}, own]})
            .to_string()
    }

    fn token_response(&self) -> Value {
        match *self.opaque_lifetime_s.lock() {
            Some(lifetime_s) => {
                let token = format!("token-{}", self.requests.lock().len());
                json!({"access_token": token, "expires_in": lifetime_s})
            }
            None => json!({"access_token": self.sign(&claims())}),
        }
    }

    pub(crate) fn sign(&self, claims: &Value) -> String {
        let (id, key) = &*self.key.lock();
        let signed = format!(
            "{}.{}",
            encode(json!({"alg": "ES256", "kid": id}).to_string()),
            encode(claims.to_string())
        );
        format!("{signed}.{}", encode(key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap()))
    }
}

impl Http for Provider {
    fn send(&self, request: &HttpRequest) -> io::Result<Vec<u8>> {
        self.requests.lock().push(request.clone());
        let _gate = self.gate.lock();
        match request.form {
            _ if *self.is_down.lock() => Err(io::ErrorKind::ConnectionRefused.into()),
            Some(_) => Ok(self.token_response().to_string().into()),
            None => Ok(self.key_set().into()),
        }
    }
}
