//! Refuses security and safety settings that this broker would not enforce.

use super::broker::BrokerConfig;
use super::key::{ConfigError, Properties};
use super::listener::SecurityProtocol;
use super::support::{Support, is_harmless, support};

/// Fails if `properties` has a security or safety setting that this broker would not enforce.
pub(crate) fn check_enforced(properties: &Properties) -> Result<(), ConfigError> {
    super::acls::check(properties)?;
    properties.iter().try_for_each(|(key, value)| check_supported(key, value))
}

/// Fails if `key` is a security or safety setting that Plimsoll does not implement, unless its value is safe to
/// ignore.
pub(super) fn check_supported(key: &str, value: &str) -> Result<(), ConfigError> {
    match support(&key.to_ascii_lowercase()) {
        Some(Support::Refused { reason, harmless }) if !is_harmless(value, harmless) => {
            let reason = format!(
                "{reason} A node does not start with a setting that it would not enforce. Remove the key only if \
                 this node may run without it"
            );
            Err(ConfigError::new(key, value, reason))
        }
        _ => Ok(()),
    }
}

/// Refuses `ssl.client.auth=required` on a broker without any TLS listener.
pub(crate) fn check_client_auth(properties: &Properties, config: &BrokerConfig) -> Result<(), ConfigError> {
    let is_broker = config.process_roles.iter().any(|role| role == "broker");
    let is_required = |(key, value): &(&String, &String)| {
        key.ends_with("ssl.client.auth") && value.trim().eq_ignore_ascii_case("required")
    };
    match properties.iter().find(is_required) {
        Some((key, value))
            if is_broker && !SecurityProtocol::in_use(config).any(SecurityProtocol::has_tls) =>
        {
            let reason =
                "no listener uses TLS, so it would not be enforced. Use SSL or SASL_SSL, or remove the key";
            Err(ConfigError::new(key, value, reason))
        }
        _ => Ok(()),
    }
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
            ("authorizer.class.name", "com.example.Authorizer"),
            ("listener.name.internal.ssl.engine.factory.class", "com.example.Engine"),
            ("ssl.provider", "BCJSSE"),
            ("create.topic.policy.class.name", "com.example.Policy"),
        ] {
            assert_eq!(check(key, value).unwrap_err().key, key);
        }
    }

    #[test]
    fn a_value_that_restricts_nothing_is_accepted() {
        assert_eq!(check("authorizer.class.name", " "), Ok(()));
        assert_eq!(check("security.providers", ""), Ok(()));
    }
}
