//! PLAIN.

use security::sasl::{SaslServer, ServerStep};

use super::fixture::*;

fn plain_server() -> SaslServer {
    let users = r#"user_tim="tanstaaftanstaaf" user_Kurt="xipj3plmq" user_empty="""#;
    server(&format!(
        "sasl.enabled.mechanisms=PLAIN\nlistener.name.outer.plain.sasl.jaas.config={PLAIN} {users};"
    ))
    .unwrap()
}

#[test]
fn the_examples_of_rfc_4616() {
    let step = |message: &[u8]| plain_server().begin("PLAIN").unwrap().step(message);
    let Ok(ServerStep::Done { response, identity }) = step(b"\0tim\0tanstaaftanstaaf") else { panic!() };
    assert_eq!((response, identity.principal.to_string()), (Vec::new(), "User:tim".to_owned()));
    assert!(step(b"Ursel\0Kurt\0xipj3plmq").unwrap_err().client_message().contains("authorization id"));
}

#[test]
fn a_wrong_password_and_an_unknown_user_get_the_same_message() {
    for (user, password) in [("tim", "tanstaaf"), ("tom", "tanstaaftanstaaf")] {
        let client = client("PLAIN", &format!("{PLAIN} username={user} password={password};"));
        let error = log_in(&client, &plain_server()).unwrap_err();
        assert_eq!(error.client_message(), "Authentication failed: Invalid username or password");
        assert!(!format!("{error:?} {client:?}").contains("tanstaaf"));
    }
}

#[test]
fn empty_fields_and_second_attempts_are_refused() {
    for message in
        ["", "\0\0", "\0empty\0", "\0nobody\0", "tim\0tanstaaftanstaaf", "\0tim\0tanstaaftanstaaf\0"]
    {
        let mut exchange = plain_server().begin("PLAIN").unwrap();
        assert!(exchange.step(message.as_bytes()).is_err(), "{message:?}");
        assert!(exchange.step(b"\0tim\0tanstaaftanstaaf").is_err());
    }
}
