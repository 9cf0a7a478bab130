//! SCRAM, for users and delegation tokens.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use security::sasl::*;

use super::fixture::*;

const ENABLED: &str = "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512\n";
const TOKENS: &str = "delegation.token.secret.key=Jefe\n";

fn user(mechanism: &str, name: &str, password: &str) -> SaslClient {
    client(mechanism, &format!(r#"{SCRAM} username="{name}" password="{password}";"#))
}

#[test]
fn the_example_of_rfc_7677() {
    let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let salt = "W22ZaJ0SNY7soEsUEjb6gQ==";
    let auth_message = format!("n=user,r=rOprNGfwEbeRWgbNEkqO,r={nonce},s={salt},i=4096,c=biws,r={nonce}");
    let salted = ScramHash::Sha256.salted_password("pencil", &STANDARD.decode(salt).unwrap(), 4096);
    let (proof, signature) = ScramHash::Sha256.prove(&salted, &auth_message);
    assert_eq!(STANDARD.encode(&proof), "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    assert_eq!(STANDARD.encode(&signature), "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    for secret in ["password=pencil".to_owned(), format!("saltedpassword=\"{}\"", STANDARD.encode(salted))] {
        let stored =
            parse_scram_argument(&format!("SCRAM-SHA-256=[name=user,salt={salt},{secret}]")).unwrap();
        assert_eq!(ScramHash::Sha256.verify(&stored, &auth_message, &proof).as_ref(), Some(&signature));
        assert_eq!(ScramHash::Sha256.verify(&stored, &auth_message, &[&proof[..], &[0]].concat()), None);
    }
}

#[test]
fn only_the_right_password_logs_in() {
    let server = server(ENABLED).unwrap();
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        for name in ["alice", "a=b,c"] {
            assert_eq!(&*log_in(&user(mechanism, name, "pencil"), &server).unwrap().principal.name, name);
        }
        let wrong = log_in(&user(mechanism, "alice", "pen"), &server).unwrap_err();
        let unknown = log_in(&user(mechanism, "carol", "pencil"), &server).unwrap_err();
        assert_eq!(wrong.client_message(), unknown.client_message());
    }
}

/// Whether the server accepts a login with a valid proof. `without_proof` builds the client-final message from the
/// server's nonce.
fn accepts(first_header: &str, without_proof: impl Fn(&str) -> String) -> bool {
    let mut exchange = server(ENABLED).unwrap().begin("SCRAM-SHA-256").unwrap();
    let bare = "n=alice,r=own,unknown=extension";
    let first = challenge(&mut exchange, format!("{first_header}{bare}").as_bytes());
    let last = without_proof(&first.split(',').next().unwrap()[2..]);
    let salted = ScramHash::Sha256.salted_password("pencil", b"salt", 4096);
    let (proof, _) = ScramHash::Sha256.prove(&salted, &format!("{bare},{first},{last}"));
    exchange.step(format!("{last},p={}", STANDARD.encode(proof)).as_bytes()).is_ok()
}

#[test]
fn exactly_two_forms_of_the_nonce_are_accepted() {
    assert!(accepts("n,,", |nonce| format!("c=biws,r={nonce}")));
    assert!(accepts("n,,", |nonce| format!("c=biws,r=own{nonce}")), "librdkafka before 2.6.1");
    assert!(!accepts("n,,", |nonce| format!("c=biws,r=other{nonce}")));
    assert!(!accepts("n,,", |nonce| format!("c=biws,r=ownown{nonce}")));
    assert!(!accepts("n,,", |nonce| format!("c=biws,r={nonce}more")));
    assert!(!accepts("n,,", |_| "c=biws,r=own".to_owned()));
}

#[test]
fn the_header_cannot_change_name_another_user_or_demand_channel_binding() {
    assert!(!accepts("y,,", |nonce| format!("c=biws,r={nonce}")));
    assert!(accepts("n,a=alice,", |nonce| format!("c={},r={nonce}", STANDARD.encode("n,a=alice,"))));
    for first in ["n,a=admin,n=alice,r=own", "p=tls-unique,,n=alice,r=own", "n,,m=must,n=alice,r=own"] {
        assert!(server(ENABLED).unwrap().begin("SCRAM-SHA-256").unwrap().step(first.as_bytes()).is_err());
    }
}

#[test]
fn a_replayed_exchange_is_refused() {
    let server = server(ENABLED).unwrap();
    let mut client = user("SCRAM-SHA-512", "alice", "pencil").begin("localhost");
    let mut original = server.begin("SCRAM-SHA-512").unwrap();
    let first = client.step(&[]).unwrap().unwrap();
    let last = client.step(challenge(&mut original, &first).as_bytes()).unwrap().unwrap();
    assert!(matches!(original.step(&last), Ok(ServerStep::Done { .. })));
    let mut replay = server.begin("SCRAM-SHA-512").unwrap();
    challenge(&mut replay, &first);
    assert!(replay.step(&last).unwrap_err().to_string().contains("nonce"));
}

#[test]
fn the_client_refuses_a_server_without_the_credential_or_with_weak_parameters() {
    let answer = |nonce_suffix: &str, iterations: i32| {
        let mut client = user("SCRAM-SHA-256", "alice", "pencil").begin("localhost");
        let first = String::from_utf8(client.step(&[]).unwrap().unwrap()).unwrap();
        let nonce = first.split_once(",r=").unwrap().1;
        client.step(format!("r={nonce}{nonce_suffix},s=c2FsdA==,i={iterations}").as_bytes()).map(|_| client)
    };
    assert!(answer("", 4096).is_err() && answer("more", 1).is_err() && answer("more", i32::MAX).is_err());
    for last in [String::new(), format!("v={}", STANDARD.encode([0; 32]))] {
        assert!(answer("more", 4096).unwrap().step(last.as_bytes()).is_err());
    }
}

#[test]
fn a_live_token_logs_in_as_its_owner() {
    let key = TokenSettings::read(&properties(TOKENS)).unwrap().key.unwrap();
    assert_eq!(key.hmac("what do ya want for nothing?")[..4], [0x16, 0x4b, 0x7a, 0x7b], "RFC 4231, case 2");
    let token = |id: &str, secret_of: &str| {
        let password = STANDARD.encode(key.hmac(secret_of));
        client("SCRAM-SHA-256", &format!(r#"{SCRAM} username={id} password="{password}" tokenauth=true;"#))
    };
    let enabled = server(&format!("{ENABLED}{TOKENS}")).unwrap();
    let expected =
        Identity { principal: parse_principal("User:bob"), by_token: true, expires_ms: Some(i64::MAX - 1) };
    assert_eq!(log_in(&token("live", "live"), &enabled), Ok(expected));
    for (id, secret_of) in [("expired", "expired"), ("unknown", "unknown"), ("live", "expired")] {
        assert!(log_in(&token(id, secret_of), &enabled).is_err(), "{id}");
    }
    assert!(log_in(&token("live", "live"), &server(ENABLED).unwrap()).is_err());
}

#[test]
fn a_bad_format_argument_is_explained_without_its_password() {
    for (argument, expected) in [
        ("SCRAM-SHA-1=[name=a,password=hunter2]", "SCRAM-SHA-512"),
        ("SCRAM-SHA-256=[password=hunter2]", "name is missing"),
        ("SCRAM-SHA-256=[name=a,password=x,hunter2]", "comma"),
        ("SCRAM-SHA-256=[name=a,password=hunter2,iterations=4095]", "4096 to 16384"),
        ("SCRAM-SHA-256=[name=a,saltedpassword=aHVudGVyMg==]", "with salt"),
    ] {
        let error = parse_scram_argument(argument).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
}
