//! Test helpers that build SASL servers and clients from properties text, plus a fixed set of stored credentials.

use std::collections::BTreeMap;
use std::sync::Arc;

use security::sasl::*;
use wire::records::metadata::{DelegationTokenRecord, UserScramCredentialRecord};

use super::provider::Provider;

pub(crate) const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
pub(crate) const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

pub(crate) fn now_s() -> i64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_secs().try_into().unwrap()
}

pub(crate) fn properties(text: &str) -> BTreeMap<String, String> {
    wire::properties::parse(text.as_bytes())
}

/// A fixed credential store. It has the users `alice` and `a=b,c`, both with the password `pencil`, and the
/// delegation tokens `live` and `expired`, both owned by `bob`.
struct Stored;

impl Credentials for Stored {
    fn scram(&self, user: &str, hash: ScramHash) -> Option<Arc<UserScramCredentialRecord>> {
        let credential =
            || hash.credential(user, &hash.salted_password("pencil", b"salt", 4096), b"salt", 4096);
        ["alice", "a=b,c"].contains(&user).then(credential).map(Arc::new)
    }

    fn token(&self, id: &str) -> Option<Arc<DelegationTokenRecord>> {
        let (_, expiration_timestamp) =
            [("live", i64::MAX - 1), ("expired", 1)].into_iter().find(|token| token.0 == id)?;
        let (owner, token_id) = ("User:bob".to_owned(), id.to_owned());
        let token = DelegationTokenRecord {
            owner,
            token_id,
            expiration_timestamp,
            max_timestamp: i64::MAX,
            ..Default::default()
        };
        Some(Arc::new(token))
    }
}

pub(crate) fn server_with(text: &str, provider: &Arc<Provider>) -> Result<SaslServer, SettingError> {
    server_from(&properties(text), provider)
}

pub(crate) fn server_from(
    properties: &BTreeMap<String, String>,
    provider: &Arc<Provider>,
) -> Result<SaslServer, SettingError> {
    SaslServer::new(properties, "OUTER", &(Arc::new(Stored) as _), &(provider.clone() as _))
}

pub(crate) fn server(text: &str) -> Result<SaslServer, SettingError> {
    server_with(text, &Provider::new())
}

pub(crate) fn client_with(text: &str, provider: &Arc<Provider>) -> Result<SaslClient, SettingError> {
    SaslClient::new(&properties(text), None, "sasl.mechanism", &(provider.clone() as _))
}

pub(crate) fn client(mechanism: &str, jaas: &str) -> SaslClient {
    client_with(&format!("sasl.mechanism={mechanism}\nsasl.jaas.config={jaas}"), &Provider::new()).unwrap()
}

/// Runs an exchange until both sides have finished.
pub(crate) fn log_in(client: &SaslClient, server: &SaslServer) -> Result<Identity, AuthenticationError> {
    let mut server = server.begin(client.mechanism().name()).unwrap();
    let (mut client, mut challenge) = (client.begin("localhost"), Vec::new());
    loop {
        match server.step(&client.step(&challenge)?.unwrap())? {
            ServerStep::Challenge(next) => challenge = next,
            ServerStep::Done { response, identity } => {
                assert_eq!(client.step(&response)?, None);
                return Ok(identity);
            }
        }
    }
}

pub(crate) fn challenge(exchange: &mut ServerExchange, message: &[u8]) -> String {
    match exchange.step(message).unwrap() {
        ServerStep::Challenge(challenge) => String::from_utf8(challenge).unwrap(),
        done => panic!("{done:?}"),
    }
}
