//! The server's side of SCRAM, for users and for delegation tokens.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use wire::records::metadata::UserScramCredentialRecord;

use super::messages::{ClientFinal, ClientFirst};
use super::{SCRAM_ITERATIONS, ScramHash, random_text};
use crate::sasl::error::utf8;
use crate::sasl::plain::check_authorization_id;
use crate::sasl::server::{ServerFactory, ServerState};
use crate::sasl::{
    AuthenticationError, Credentials, Identity, ServerStep, TokenKey, now_ms, parse_principal,
};

type Found = (Arc<UserScramCredentialRecord>, Identity);

pub(in crate::sasl) fn server(
    hash: ScramHash,
    credentials: Arc<dyn Credentials>,
    token_key: Option<TokenKey>,
) -> ServerFactory {
    Box::new(move || {
        Box::new(Server {
            hash,
            credentials: Arc::clone(&credentials),
            token_key: token_key.clone(),
            sent: None,
        })
    })
}

struct Server {
    hash: ScramHash,
    credentials: Arc<dyn Credentials>,
    token_key: Option<TokenKey>,
    sent: Option<Challenge>,
}

/// The state that the server keeps between SCRAM's client-first and client-final messages.
struct Challenge {
    credential: Arc<UserScramCredentialRecord>,
    identity: Identity,
    header: String,
    client_nonce: String,
    nonce: String,
    /// The client-first and server-first messages, which form the start of SCRAM's `AuthMessage`.
    transcript: String,
}

impl ServerState for Server {
    /// The first step may be slow if delegation tokens are enabled, because a token's salted password is derived
    /// at each login.
    fn is_slow(&self) -> bool {
        self.sent.is_none() && self.token_key.is_some()
    }

    fn step(&mut self, message: &[u8]) -> Result<ServerStep, AuthenticationError> {
        match self.sent.take() {
            None => self.challenge(utf8(message)?),
            Some(sent) => sent.verify(self.hash, utf8(message)?),
        }
    }
}

impl Server {
    fn challenge(&mut self, message: &str) -> Result<ServerStep, AuthenticationError> {
        let first = ClientFirst::parse(message)
            .ok_or_else(|| AuthenticationError::malformed("first SCRAM message"))?;
        let (credential, identity) =
            if first.by_token { self.token(&first.user) } else { self.user(&first.user) }?;
        check_authorization_id(&first.header.authorization_id, &first.user)?;
        let nonce = format!("{}{}", first.nonce, random_text());
        let challenge =
            format!("r={nonce},s={},i={}", STANDARD.encode(&credential.salt), credential.iterations);
        self.sent = Some(Challenge {
            credential,
            identity,
            header: first.header.text.to_owned(),
            client_nonce: first.nonce.to_owned(),
            nonce,
            transcript: format!("{},{challenge}", first.bare),
        });
        Ok(ServerStep::Challenge(challenge.into()))
    }

    fn user(&self, name: &str) -> Result<Found, AuthenticationError> {
        let credential = self.credentials.scram(name, self.hash);
        let credential = credential
            .ok_or_else(|| AuthenticationError::new("the user has no credential for this mechanism"))?;
        Ok((credential, Identity::user(name)))
    }

    fn token(&self, id: &str) -> Result<Found, AuthenticationError> {
        let key = self
            .token_key
            .as_ref()
            .ok_or_else(|| AuthenticationError::new("delegation tokens are disabled"))?;
        let token =
            self.credentials.token(id).ok_or_else(|| AuthenticationError::new("unknown delegation token"))?;
        let expires_ms = token.expiration_timestamp.min(token.max_timestamp);
        if expires_ms < now_ms() {
            return Err(AuthenticationError::new(format!("delegation token {id} has expired")));
        }
        let salt = random_text().into_bytes();
        let iterations = *SCRAM_ITERATIONS.start();
        let salted = self.hash.salted_password(key.password(id).expose(), &salt, iterations);
        let identity = Identity {
            principal: parse_principal(&token.owner),
            by_token: true,
            expires_ms: Some(expires_ms),
        };
        Ok((Arc::new(self.hash.credential(id, &salted, &salt, iterations)), identity))
    }
}

impl Challenge {
    fn verify(self, hash: ScramHash, message: &str) -> Result<ServerStep, AuthenticationError> {
        let last = ClientFinal::parse(message)
            .ok_or_else(|| AuthenticationError::malformed("last SCRAM message"))?;
        // librdkafka before 2.6.1 prepends the client nonce to the combined nonce, so accept that form too.
        if last.nonce != self.nonce && last.nonce.strip_prefix(&self.client_nonce) != Some(&self.nonce) {
            return Err(AuthenticationError::new("the SCRAM nonce is not the one of this exchange"));
        }
        if last.header != self.header.as_bytes() {
            return Err(AuthenticationError::new("the two SCRAM messages differ in their GS2 header"));
        }
        let auth_message = format!("{},{}", self.transcript, last.without_proof);
        let signature = hash.verify(&self.credential, &auth_message, &last.proof).ok_or_else(|| {
            AuthenticationError::new(format!("wrong password for {:?}", self.credential.name))
        })?;
        let response = format!("v={}", STANDARD.encode(signature)).into();
        Ok(ServerStep::Done { response, identity: self.identity })
    }
}
