//! Looks settings up under a listener's and a mechanism's prefix.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use super::{Mechanism, SettingError, jaas, login_module};

pub(super) type Properties = BTreeMap<String, String>;

/// The config keys that name a Java class. Each is paired with the Kafka classes whose behaviour Plimsoll implements
/// natively.
const CLASSES: &[(&str, &[&str])] = &[
    (
        "sasl.server.callback.handler.class",
        &[
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
            "authenticator.SaslServerCallbackHandler",
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        ],
    ),
    (
        "sasl.login.callback.handler.class",
        &[
            "oauthbearer.OAuthBearerLoginCallbackHandler",
            "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
        ],
    ),
    (
        "sasl.client.callback.handler.class",
        &[
            "authenticator.SaslClientCallbackHandler",
            "kerberos.KerberosClientCallbackHandler",
            "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
        ],
    ),
    (
        "sasl.login.class",
        &[
            "authenticator.DefaultLogin",
            "kerberos.KerberosLogin",
            "oauthbearer.internals.OAuthBearerRefreshingLogin",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        &[
            "oauthbearer.DefaultJwtValidator",
            "oauthbearer.BrokerJwtValidator",
            "oauthbearer.ClientJwtValidator",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &[
            "oauthbearer.DefaultJwtRetriever",
            "oauthbearer.ClientCredentialsJwtRetriever",
            "oauthbearer.FileJwtRetriever",
        ],
    ),
];

/// The Java class that a setting names, if it is not built in. `key` may have any prefix.
#[must_use]
pub fn foreign_class(key: &str, value: &str) -> Option<String> {
    if key.ends_with("sasl.jaas.config") {
        let mut classes = jaas::parse_entries(value).ok()?.into_iter().map(|entry| entry.class);
        return classes.find(|class| !login_module::BUILT_IN.contains(&class.as_str()));
    }
    let (_, known) = CLASSES.iter().find(|(name, _)| key.ends_with(name))?;
    let class = value.trim();
    (!class.is_empty() && !is_among(class, known)).then(|| class.to_owned())
}

/// The error message for a secret that is still a config provider variable. See [`is_unresolved`].
pub(super) const UNRESOLVED: &str = "a ${provider:...} variable was not resolved, and its text must not serve as a secret. Add the provider to config.providers";

/// Whether the value is an unresolved config provider variable, `${provider:...}`. That text is not secret, so it
/// must not be used as a password or key.
pub(super) fn is_unresolved(value: &str) -> bool {
    value.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')).is_some_and(|inner| inner.contains(':'))
}

fn is_among(class: &str, known: &[&str]) -> bool {
    class.strip_prefix("org.apache.kafka.common.security.").is_some_and(|name| known.contains(&name))
}

/// A view of the properties that resolves each key through the config prefixes of one listener and, optionally, one
/// SASL mechanism.
pub(super) struct Settings<'a> {
    pub(super) properties: &'a Properties,
    /// The listener's name in lower case; `None` for a CLI client.
    pub(super) listener: Option<String>,
    /// The key prefixes to try, most specific first. The last is the empty prefix.
    prefixes: Vec<String>,
}

impl<'a> Settings<'a> {
    pub(super) fn new(properties: &'a Properties, listener: Option<&str>) -> Self {
        let listener = listener.map(str::to_lowercase);
        let prefixes = listener.iter().map(|name| format!("listener.name.{name}.")).chain([String::new()]);
        Self { properties, prefixes: prefixes.collect(), listener }
    }

    /// The settings of one mechanism. Fails if they name a class that is not built in.
    pub(super) fn of(&self, mechanism: Mechanism) -> Result<Self, SettingError> {
        let mut prefixes = self.prefixes.clone();
        if let Some(listener) = &self.listener {
            prefixes.insert(0, format!("listener.name.{listener}.{}.", mechanism.name().to_lowercase()));
        }
        let settings = Self { properties: self.properties, listener: self.listener.clone(), prefixes };
        settings.check_classes()?;
        Ok(settings)
    }

    fn check_classes(&self) -> Result<(), SettingError> {
        for (key, known) in CLASSES {
            let Some(class) = self.get(key) else { continue };
            if !is_among(class, known) {
                let reason = format!("Plimsoll cannot load Java classes, and {class} is not built in");
                return Err(self.error(key, reason));
            }
        }
        Ok(())
    }

    fn find(&self, key: &str) -> Option<(&'a String, &'a String)> {
        self.prefixes.iter().find_map(|prefix| self.properties.get_key_value(&format!("{prefix}{key}")))
    }

    /// Whether the key is set, even to a blank value.
    pub(super) fn has(&self, key: &str) -> bool {
        self.find(key).is_some()
    }

    /// The value of `key` under the most specific listener or mechanism prefix that sets it; `None` if blank.
    pub(super) fn get(&self, key: &str) -> Option<&'a str> {
        self.find(key).map(|(_, value)| value.trim()).filter(|value| !value.is_empty())
    }

    /// Returns `key` with its full listener and mechanism prefix, and that key's value. Shorter prefixes are not
    /// tried.
    pub(super) fn most_specific(&self, key: &str) -> (String, Option<&'a str>) {
        let key = format!("{}{key}", self.prefixes.first().map_or("", String::as_str));
        let value = self.properties.get(&key).map(|value| value.trim());
        (key, value.filter(|value| !value.is_empty()))
    }

    pub(super) fn list(&self, key: &str) -> Vec<&'a str> {
        self.get(key).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
    }

    pub(super) fn number<T: FromStr>(&self, key: &str, default: T) -> Result<T, SettingError> {
        let parse = |text: &str| text.parse().map_err(|_| self.error(key, "a number from 0 up is expected"));
        self.get(key).map_or(Ok(default), parse)
    }

    pub(super) fn duration(&self, key: &str, default_ms: u64) -> Result<Duration, SettingError> {
        self.number(key, default_ms).map(Duration::from_millis)
    }

    pub(super) fn flag(&self, key: &str) -> Result<bool, SettingError> {
        let text = self.get(key).unwrap_or("false").to_lowercase();
        text.parse().map_err(|_| self.error(key, "true or false is expected"))
    }

    /// An error that names the key as the operator wrote it.
    pub(super) fn error(&self, key: &str, reason: impl Into<String>) -> SettingError {
        let key = self.find(key).map_or(key, |(key, _)| key);
        SettingError { key: key.to_owned(), reason: reason.into() }
    }
}
