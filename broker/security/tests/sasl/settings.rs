//! JAAS, listener prefixes and Java classes.

use security::sasl::{Mechanism, SaslServer, is_secret, reads_key};

use super::fixture::*;

const KEY: &str = "listener.name.outer.plain.sasl.jaas.config";

fn accepts(server: &SaslServer, user: &str, password: &str) -> bool {
    server.begin("PLAIN").unwrap().step(format!("\0{user}\0{password}").as_bytes()).is_ok()
}

#[test]
fn a_listeners_own_mechanisms_win() {
    let text = "sasl.enabled.mechanisms=PLAIN\nlistener.name.outer.sasl.enabled.mechanisms=SCRAM-SHA-512";
    assert_eq!(server(text).unwrap().mechanisms(), [Mechanism::ScramSha512]);
    assert!(server(text).unwrap().begin("PLAIN").is_none());
    assert!(server("sasl.enabled.mechanisms=CRAM-MD5").unwrap_err().reason.contains("OAUTHBEARER"));
}

#[test]
fn a_jaas_file_has_sections_comments_quotes_and_escapes() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = format!(
        r#"KafkaServer {{ {PLAIN} user_general=x; }};
        // The listener's own section.
        outer.KafkaServer {{
            {SCRAM};
            {PLAIN} /* two users */ user_a="q\"\\;//\101\t" "user_b c" = 'it\'s';
        }};"#
    );
    std::fs::write(&file, text).unwrap();
    let text =
        format!("sasl.enabled.mechanisms=PLAIN\njava.security.auth.login.config={}\n", file.path().display());
    let from_file = server(&text).unwrap();
    assert!(accepts(&from_file, "a", "q\"\\;//A\t") && accepts(&from_file, "b c", "it's"));
    assert!(!accepts(&from_file, "general", "x"));
    let from_key = server(&format!("{text}{KEY}={PLAIN} user_z=1;")).unwrap();
    assert!(accepts(&from_key, "z", "1") && !accepts(&from_key, "b c", "it's"));
}

#[test]
fn a_syntax_error_gives_the_position_and_no_password() {
    for options in
        ["user_a=hunter2", "user_a=\"hunter2;", "user_a=x hunter2;", "user_a=;hunter2", "user_a=x; hunter2"]
    {
        let error = server(&format!("sasl.enabled.mechanisms=PLAIN\n{KEY}={PLAIN} {options}")).unwrap_err();
        assert_eq!(error.key, KEY);
        assert!(error.reason.contains("at character") && !error.reason.contains("hunter2"), "{error}");
    }
}

#[test]
fn an_unknown_class_stops_start_up() {
    let valid = format!("sasl.enabled.mechanisms=PLAIN\n{KEY}={PLAIN} user_a=x;\n");
    for (key, value) in [
        (KEY, "com.example.Custom required;"),
        ("listener.name.outer.plain.sasl.server.callback.handler.class", "com.example.Custom"),
        ("listener.name.outer.plain.sasl.login.class", "com.example.Custom"),
        ("sasl.login.callback.handler.class", "com.example.Custom"),
        ("sasl.oauthbearer.jwt.validator.class", "com.example.Custom"),
    ] {
        let error = server(&format!("{valid}{key}={value}")).unwrap_err();
        assert!(error.key == key && error.reason.contains("com.example.Custom"), "{error}");
        assert!(reads_key(key));
    }
}

#[test]
fn keys_with_passwords_are_secret() {
    assert!(
        is_secret(KEY) && is_secret("delegation.token.secret.key") && !is_secret("sasl.enabled.mechanisms")
    );
}
