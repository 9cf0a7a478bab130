//! Refuses to start a container if its security or cluster membership settings would be silently ignored.

use std::path::Path;

use anyhow::bail;

use super::environment::Variables;
use crate::config::{self, Properties};

const BITNAMI_PREFIX: &str = "KAFKA_CFG_";
/// Prefixes of the environment variables with which Bitnami's image sets up users, TLS and the quorum.
const BITNAMI_VARIABLES: [&str; 13] = [
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_INITIAL_CONTROLLERS",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_TLS_CLIENT_AUTH",
    "KAFKA_TLS_TRUSTSTORE_FILE",
    "KAFKA_TLS_TYPE",
];
/// The paths from which other Kafka container images read a mounted server.properties.
const OTHER_FILES: [&str; 3] = [
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
    "/etc/kafka/docker/server.properties",
];
/// Word prefixes that mark a config key as related to security or cluster membership.
const CRITICAL_WORDS: [&str; 14] = [
    "acl",
    "auth",
    "controller",
    "jaas",
    "keystore",
    "listener",
    "quorum",
    "role",
    "sasl",
    "security",
    "ssl",
    "tls",
    "truststore",
    "zookeeper",
];
/// Prefixes of the config keys that take effect only on a TLS or SASL listener.
const LISTENER_SECURITY: [&str; 6] =
    ["-Djava.security.auth.", "-Djavax.net.ssl.", "java.security.auth.", "listener.name.", "sasl.", "ssl."];
const CONSEQUENCE: &str = "so this node would found an open cluster of its own";

/// Refuses the variables of Bitnami's image, whose scripts and defaults differ from those of the apache/kafka image.
pub(super) fn check_variables(variables: &Variables) -> anyhow::Result<()> {
    let is_bitnami = |name: &&str| {
        name.starts_with(BITNAMI_PREFIX)
            || BITNAMI_VARIABLES.iter().any(|prefix| name.starts_with(prefix))
                && !is_service_link(&name.to_lowercase().replace('_', "."))
    };
    let names = Vec::from_iter(variables.keys().map(String::as_str).filter(is_bitnami));
    if !names.is_empty() {
        bail!(
            "these variables of Bitnami's image would be ignored: {}. Use those of the apache/kafka image: \
             KAFKA_NAME for {BITNAMI_PREFIX}NAME, CLUSTER_ID, and Kafka's own keys for users and TLS",
            names.join(", ")
        );
    }
    Ok(())
}

/// Refuses to bootstrap a single-node cluster if anything suggests that a larger or a secured one was
/// intended.
pub(super) fn check_alone(properties: &Properties) -> anyhow::Result<()> {
    if let Some(path) = OTHER_FILES.into_iter().find(|path| Path::new(path).exists()) {
        bail!("{path} is not read, {CONSEQUENCE}. Name the file with --config");
    }

    for (key, nearest) in config::unknown_keys(properties).filter(|(key, _)| !is_service_link(key)) {
        if is_critical(key) || nearest.as_deref().is_some_and(is_critical) {
            let remedy =
                nearest.map_or("Correct or remove it".to_owned(), |meant| format!("Did you mean {meant}?"));
            bail!("{key} is not a known key and process.roles is not set, {CONSEQUENCE}. {remedy}");
        }
    }

    check_default_listener(&config::with_jvm_options(properties)?)
}

/// Fails if TLS or SASL settings are given but would be ignored, because the default listener is PLAINTEXT.
fn check_default_listener(properties: &Properties) -> anyhow::Result<()> {
    let asks_for_security = |(key, value): &(&String, &String)| {
        let has_secured_protocol =
            ["SSL", "SASL"].iter().any(|protocol| value.to_uppercase().contains(protocol));
        LISTENER_SECURITY.iter().any(|prefix| key.starts_with(prefix))
            || (*key == "listener.security.protocol.map" && has_secured_protocol)
    };
    match properties.iter().find(asks_for_security) {
        Some((key, _)) if !properties.contains_key("listeners") => {
            bail!(
                "{key} is set but listeners is not, {CONSEQUENCE} on a PLAINTEXT listener. Set KAFKA_LISTENERS"
            )
        }
        _ => Ok(()),
    }
}

fn is_critical(key: &str) -> bool {
    key.split(['.', '_', '-']).any(|word| CRITICAL_WORDS.iter().any(|critical| word.starts_with(critical)))
}

/// Whether the key comes from a variable that Kubernetes injects for a Service, such as `KAFKA_CONTROLLER_PORT`.
fn is_service_link(key: &str) -> bool {
    key.ends_with("service.host") || key.split('.').any(|word| word == "port")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<(), String> {
        check_alone(&wire::properties::parse(text.as_bytes())).map_err(|error| error.to_string())
    }

    #[test]
    fn security_settings_need_a_listener_that_is_named() {
        for key in ["sasl.enabled.mechanisms", "ssl.keystore.location", "listener.security.protocol.map"] {
            assert!(check(&format!("{key}=A:SASL_SSL")).unwrap_err().starts_with(key));
            assert_eq!(check(&format!("{key}=A:SASL_SSL\nlisteners=A://:9092")), Ok(()));
        }
        assert_eq!(check("listener.security.protocol.map=A:PLAINTEXT"), Ok(()));

        let with_option = |key: &str| check_default_listener(&[(key.to_owned(), "file".to_owned())].into());
        with_option("-Djava.security.auth.login.config").unwrap_err();
        with_option("-Djava.security.egd").unwrap();
    }

    #[test]
    fn the_variables_of_kubernetes_services_and_harmless_mistakes_are_let_through() {
        let links = "port=a\nzookeeper.port.2181.tcp=a\ncontroller.service.host=a\ntls.service.port.main=1";
        assert_eq!(check(&format!("{links}\nnum.partition=3")), Ok(()));

        let check_variable = |name: &str| check_variables(&[(name.to_owned(), String::new())].into());
        check_variable("KAFKA_CLIENT_USERS_SERVICE_HOST").unwrap();
        check_variable("KAFKA_CLIENT_USERS").unwrap_err();
    }
}
