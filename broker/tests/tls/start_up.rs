//! Tests that a node refuses to start with security settings that it cannot enforce.

use super::authority::Authority;
use super::listeners::SSL;
use super::server::{PLAIN, Server};

#[tokio::test]
async fn a_setting_that_cannot_be_enforced_stops_start_up_with_its_cause() {
    let authority = Authority::new("ca");
    let server = Server::new(&authority, SSL).await;
    server.write("expired.pem", &authority.issue("node", 2020));
    server.write("foreign.pem", &Authority::new("foreign").issue("node", 2100));
    let map = "listener.security.protocol.map";

    for (properties, message) in [
        ("ssl.keystore.location=expired.pem".to_owned(), "expired.pem: the certificate of CN=node expired"),
        (
            "listener.name.controller.ssl.keystore.location=foreign.pem".to_owned(),
            "would refuse this certificate",
        ),
        ("ssl.keystore.location=".to_owned(), "needs a key store"),
        (
            "ssl.keystore.location=\nssl.keystore.key=key-secret\nssl.keystore.certificate.chain=x"
                .to_owned(),
            "no private key",
        ),
        ("ssl.truststore.location=".to_owned(), "no trust store is named"),
        ("ssl.client.auth=yes".to_owned(), "none, requested or required"),
        ("ssl.principal.mapping.rules=CN".to_owned(), "does not begin with a rule"),
        ("ssl.engine.factory.class=com.example.Engine".to_owned(), "custom SSL engines"),
        (
            "listener.name.clients.principal.builder.class=com.example.Builder".to_owned(),
            "principal builders",
        ),
        ("security.inter.broker.protocol=SASL_SSL".to_owned(), "listener CLIENTS uses SSL"),
        (format!("{map}=CLIENTS:SSL"), "listener CONTROLLER needs an entry"),
        (format!("{map}=CLIENTS:TLS,CONTROLLER:SSL"), "one of PLAINTEXT, SSL"),
        (format!("{map}=CLIENTS:PLAINTEXT\nssl.client.auth=required"), "no listener uses TLS"),
        (
            format!("{PLAIN}{map}=CLIENTS:SASL_SSL,CONTROLLER:SSL\nconnections.max.reauth.ms=soon"),
            "whole number",
        ),
        ("config.providers=vault\nssl.key.password=${vault:a:b}".to_owned(), "config.providers.vault.class"),
    ] {
        server.configure(&format!("{SSL}{properties}"));
        let output = server.run("server server.properties").await;
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && error.contains(message) && !error.contains("-secret"),
            "{properties}: {error}"
        );
    }
}

#[tokio::test]
async fn the_trust_store_and_the_passwords_of_kafka_opts_are_used() {
    let settings = "listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:SSL
        sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN";
    let mut server = Server::new(&Authority::new("ca"), settings).await;
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    server.write(
        "jaas",
        &format!(r#"KafkaServer {{ {module} username=a password="${{a}}" user_a="${{a}}"; }};"#),
    );
    server.options = "-Djava.security.auth.login.config=jaas";
    let refused = server.run("server server.properties").await;
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("the system property a is not set"),
        "{refused:?}"
    );

    server.options = "-Djava.security.auth.login.config=jaas -Da=a-secret -Djavax.net.ssl.trustStore=ca.pem";
    server.spawn();
    let command = format!("log-dirs --broker {} --command-config client", server.address("CLIENTS").await);
    for (password, is_admitted) in [("a-secret", true), ("${a}", false)] {
        let login = format!(r#"sasl.jaas.config={module} username=a password="{password}";"#);
        server.write("client", &format!("security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n{login}"));
        let output = server.run(&command).await;
        assert_eq!(output.status.success(), is_admitted, "{output:?}");
    }
}

#[test]
fn config_providers_supply_values() {
    let directory = tempfile::tempdir().unwrap();
    let (path, package) = (directory.path().display(), "org.apache.kafka.common.config.provider");
    std::fs::write(directory.path().join("secrets"), "password=one").unwrap();
    let load = |more: &str| {
        let text = format!(
            "config.providers=file,dir,env
             config.providers.file.class={package}.FileConfigProvider
             config.providers.dir.class={package}.DirectoryConfigProvider
             config.providers.env.class={package}.EnvVarConfigProvider
             value=${{file:{path}/secrets:password}} ${{dir:{path}:secrets}} ${{other:x}} ${{env:PATH}}
             {more}"
        );
        std::fs::write(directory.path().join("properties"), text).unwrap();
        broker::config::load(&directory.path().join("properties"), &[])
    };
    assert_eq!(
        load("").unwrap()["value"],
        format!("one password=one ${{other:x}} {}", std::env::var("PATH").unwrap())
    );
    for refused in [
        "config.providers.dir.param.allowed.paths=/etc",
        "config.providers.env.param.allowlist.pattern=KAFKA_.*",
        "other=${env:PLIMSOLL_UNSET}",
    ] {
        assert!(load(refused).unwrap_err().to_string().contains("cannot resolve"));
    }
}
