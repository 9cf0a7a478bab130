//! Refuses security settings that this broker would not enforce.

use super::key::{ConfigError, Properties};

/// Keys that restrict clients, each with the missing feature and the values that restrict nothing.
const UNENFORCED: &[(&str, &str, &[&str])] = &[
    ("authorizer.class.name", "authorization", &[]),
    ("security.inter.broker.protocol", "TLS or SASL between brokers", &["PLAINTEXT"]),
    ("ssl.client.auth", "TLS client authentication", &["none", "requested"]),
    (
        "principal.builder.class",
        "custom principal builders",
        &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
    ),
    ("create.topic.policy.class.name", "topic creation policies", &[]),
    ("alter.config.policy.class.name", "config change policies", &[]),
    ("client.quota.callback.class", "client quotas", &[]),
];

/// Fails at the first restriction that would be ignored.
pub(crate) fn check_enforced(properties: &Properties) -> Result<(), ConfigError> {
    for (key, value) in properties.iter().filter(|(_, value)| !value.trim().is_empty()) {
        let per_listener = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
        let name = per_listener.map_or(key.as_str(), |(_, name)| name);
        let found = UNENFORCED.iter().find(|(known, ..)| known.eq_ignore_ascii_case(name));
        if let Some((_, feature, harmless)) = found
            && !harmless.iter().any(|harmless| harmless.eq_ignore_ascii_case(value.trim()))
        {
            let reason = format!(
                "Plimsoll does not implement {feature}, and does not start with a security setting that it \
                 would not enforce. Remove the key only if this node may run without that protection"
            );
            return Err(ConfigError::new(key, value, reason));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(key: &str, value: &str) -> Result<(), ConfigError> {
        check_enforced(&Properties::from([(key.to_owned(), value.to_owned())]))
    }

    #[test]
    fn a_restriction_that_would_be_ignored_is_refused_by_name() {
        for (key, value) in [
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("security.inter.broker.protocol", "SASL_SSL"),
            ("listener.name.internal.ssl.client.auth", "required"),
            ("create.topic.policy.class.name", "com.example.Policy"),
        ] {
            assert_eq!(check(key, value).unwrap_err().key, key);
        }
    }

    #[test]
    fn a_value_that_restricts_nothing_is_accepted() {
        assert_eq!(check("authorizer.class.name", " "), Ok(()));
        assert_eq!(check("security.inter.broker.protocol", "plaintext"), Ok(()));
    }
}
