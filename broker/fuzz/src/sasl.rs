//! Fuzzes the parsing of client SASL messages, JAAS configs and Kerberos name rules.

use std::sync::{Arc, LazyLock};

use security::sasl::*;
use wire::records::metadata::{DelegationTokenRecord, UserScramCredentialRecord};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
/// The public key of RFC 8037, appendix A.
const KEYS: &str =
    r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

/// A credential source in which every user exists but no password matches. It also has one public key.
struct Fixture;

impl Credentials for Fixture {
    fn scram(&self, user: &str, hash: ScramHash) -> Option<Arc<UserScramCredentialRecord>> {
        Some(Arc::new(hash.credential(user, b"salted", b"salt", 4096)))
    }

    fn token(&self, _id: &str) -> Option<Arc<DelegationTokenRecord>> {
        None
    }
}

impl Http for Fixture {
    fn send(&self, _request: &HttpRequest) -> std::io::Result<Vec<u8>> {
        Ok(KEYS.into())
    }
}

static SERVER: LazyLock<SaslServer> = LazyLock::new(|| {
    let text = format!(
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER
        listener.name.l.plain.sasl.jaas.config={PLAIN} user_a={};
        sasl.oauthbearer.jwks.endpoint.url=http://provider.test
        sasl.oauthbearer.expected.issuer=i\nsasl.oauthbearer.expected.audience=a",
        wire::ids::random_uuid()
    );
    let properties = wire::properties::parse(text.as_bytes());
    SaslServer::new(&properties, "l", &(Arc::new(Fixture) as _), &(Arc::new(Fixture) as _)).unwrap()
});

/// The seed inputs: each SASL mechanism's client messages, one per line, and samples of the config syntaxes.
pub fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "a\0a\0password",
        "n,a=a=2C,n=a=2C,r=nonce,tokenauth=false\nc=biws,r=nonce,p=cHJvb2Y=",
        "n,,\x01auth=Bearer eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJhIn0.c2ln\x01key=value\x01\x01\n\x01",
        "username='a\\101' /* comment */ password=\"b\\n\"; // comment",
        "RULE:[2:$1@$0](.*@B)s/@(.*)/$1/g/L",
    ];
    seeds.map(Vec::from).into()
}

/// Checks that the input neither causes a panic nor authenticates successfully.
pub fn run(input: &[u8]) {
    for mechanism in SERVER.mechanisms() {
        let mut exchange = SERVER.begin(mechanism.name()).unwrap();
        for message in input.split(|byte| *byte == b'\n') {
            assert!(!matches!(exchange.step(message), Ok(ServerStep::Done { .. })));
        }
    }
    let text = String::from_utf8_lossy(input);
    let login = [("mechanism", "PLAIN".to_owned()), ("sasl.jaas.config", format!("{PLAIN} {text}"))];
    let login = login.map(|(key, value)| (key.to_owned(), value)).into();
    let _ = SaslClient::new(&login, None, "mechanism", &(Arc::new(Fixture) as _));
    // Parse only inputs that look like Kerberos name rules, because the parser is slow to set up.
    if text.starts_with("RULE") {
        let _ = NameRules::parse(&[&text], None).map(|rules| rules.short_name("a/b@B"));
    }
}
