//! JVM options are found wherever Kafka would find them, and those that would not be enforced are refused.

use security::jvm::{self, TRUST_STORE};
use security::tls::{Settings, TlsContext};

use crate::sasl::fixture::{PLAIN, properties, server_from};
use crate::sasl::provider::Provider;

fn settings(variables: &[(&str, &str)]) -> Result<Settings, jvm::OptionsError> {
    jvm::settings(|wanted| {
        variables.iter().find(|(name, _)| *name == wanted).map(|(_, text)| (*text).to_owned())
    })
}

#[test]
fn each_variable_is_split_as_kafka_would_get_it() {
    for (variable, text, expected) in [
        ("KAFKA_OPTS", "-Xmx1g\n  -Djavax.net.ssl.trustStore=it's\\a#b=c -ea", "it's\\a#b=c"),
        ("KAFKA_OPTS", "-Xmx1g \"-Djavax.net.ssl.trustStore=a b\"", "a b"),
        ("KAFKA_OPTS", "\"-Xmx1g -Djavax.net.ssl.trustStore=a\"", "a"),
        ("JAVA_TOOL_OPTIONS", "-Djavax.net.ssl.trustStore='a b'", "a b"),
        ("KAFKA_JVM_PERFORMANCE_OPTS", "-Djavax.net.ssl.trustStore=a", "a"),
        ("EXTRA_ARGS", "-Djavax.net.ssl.trustStore", ""),
    ] {
        assert_eq!(settings(&[(variable, text)]).unwrap()[TRUST_STORE], expected, "{text}");
    }
    let quoted = settings(&[("KAFKA_OPTS", "-Djava.security.auth.login.config='a b'")]).unwrap();
    assert_eq!(quoted["-Djava.security.auth.login.config"], "a b");
    assert_eq!(settings(&[("JDK_JAVA_OPTIONS", "-Da='b")]).unwrap_err().variable, "JDK_JAVA_OPTIONS");
}

#[test]
fn the_command_line_overrides_the_jvms_own_variables_but_one() {
    let variables =
        [("JAVA_TOOL_OPTIONS", "-Da=1 -Db=1"), ("KAFKA_OPTS", "-Da=2 -Db=2"), ("_JAVA_OPTIONS", "-Db=3")];
    assert_eq!(settings(&variables).unwrap(), properties("-Da=2\n-Db=3"));
}

#[test]
fn an_option_that_restricts_tls_is_refused_by_name() {
    let load = |option| TlsContext::load(&settings(&[("KAFKA_OPTS", option)]).unwrap());
    for option in [
        "-Dcom.sun.net.ssl.checkRevocation=true",
        "-Djava.security.properties=strict.security",
        "-Djdk.tls.server.cipherSuites=TLS_AES_256_GCM_SHA384",
        "-Djdk.tls.namedGroups=secp384r1",
        "-Djdk.tls.allowLegacyMasterSecret=false",
        "-Djavax.net.ssl.trustStoreType=PKCS11",
        "-Dcom.redhat.fips=true",
        "-XX:VMOptionsFile=options",
        "@options",
    ] {
        assert!(load(option).unwrap_err().origin.starts_with(option.split('=').next().unwrap()), "{option}");
    }
    load("-Dcom.sun.net.ssl.checkRevocation=false -Djdk.tls.client.protocols=TLSv1.2 -Xmx1g").unwrap();
}

#[test]
fn an_unread_or_unresolved_input_of_sasl_is_refused_by_name() {
    let plain = format!(
        "sasl.enabled.mechanisms=PLAIN\nlistener.name.outer.plain.sasl.jaas.config={PLAIN} user_a=b;"
    );
    let kerberos = "listener.name.outer.gssapi.sasl.jaas.config=\
                    com.sun.security.auth.module.Krb5LoginModule required principal=kafka;";
    let token_key = format!("{plain}\ndelegation.token.secret.key=${{vault:kafka:key}}");
    for (text, option, key) in [
        (plain.as_str(), "-Djava.security.properties=other", "-Djava.security.properties"),
        (kerberos, "-Djava.security.krb5.conf=other.conf", "-Djava.security.krb5.conf"),
        (kerberos, "-Djava.security.krb5.realm=OTHER", "-Djava.security.krb5.realm"),
        (&token_key, "", "delegation.token.secret.key"),
    ] {
        let mut all = settings(&[("KAFKA_OPTS", option)]).unwrap();
        all.extend(properties(text));
        assert_eq!(server_from(&all, &Provider::new()).unwrap_err().key, key);
    }
}
