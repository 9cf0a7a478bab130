//! Finds a mechanism's JAAS entry: in `sasl.jaas.config`, or else in the JAAS file.

use std::collections::BTreeMap;

use super::jaas::{self, Entry};
use super::settings::Settings;
use super::{JAAS_FILE_KEY, Mechanism, Secret, SettingError};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule";
pub(super) const BUILT_IN: [&str; 4] = [PLAIN, SCRAM, OAUTH, KERBEROS];

/// The options of a mechanism's login module.
#[derive(Debug)]
pub(super) struct LoginModule {
    /// The key that the options came from, or that would give them.
    key: String,
    options: BTreeMap<String, Secret>,
}

impl LoginModule {
    /// Without any JAAS configuration there are no options. Each mechanism names those that it misses.
    pub(super) fn find(settings: &Settings<'_>, mechanism: Mechanism) -> Result<Self, SettingError> {
        let (key, entries) = match (settings.most_specific("sasl.jaas.config"), settings.get(JAAS_FILE_KEY)) {
            ((key, Some(text)), _) => (key, jaas::parse_entries(text).map_err(|error| error.to_string())),
            (_, Some(path)) => (JAAS_FILE_KEY.to_owned(), read_section(path, settings.listener.as_deref())),
            ((key, None), None) => return Ok(Self { key, options: BTreeMap::new() }),
        };
        match entries.and_then(|entries| choose(entries, mechanism)) {
            Ok(entry) => Ok(Self { key, options: entry.options }),
            Err(reason) => Err(SettingError { key, reason }),
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(Secret::expose)
    }

    pub(super) fn require(&self, name: &str) -> Result<&str, SettingError> {
        let value = self.get(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| self.error(format!("a login module with the option `{name}` is required")))
    }

    pub(super) fn is_true(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The options whose names begin with `prefix`, without it.
    pub(super) fn with_prefix(&self, prefix: &str) -> BTreeMap<String, Secret> {
        let strip =
            |(name, value): (&String, &Secret)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone()));
        self.options.iter().filter_map(strip).collect()
    }

    pub(super) fn error(&self, reason: impl Into<String>) -> SettingError {
        SettingError { key: self.key.clone(), reason: reason.into() }
    }
}

fn read_section(path: &str, listener: Option<&str>) -> Result<Vec<Entry>, String> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("cannot read {path}: {error}"))?;
    let mut sections = jaas::parse_file(&text).map_err(|error| format!("{path}: {error}"))?;
    let name = if listener.is_some() { "KafkaServer" } else { "KafkaClient" };
    let own = listener.and_then(|listener| sections.remove(&format!("{listener}.{name}")));
    own.or_else(|| sections.remove(name)).ok_or_else(|| format!("{path} has no section {name}"))
}

fn choose(mut entries: Vec<Entry>, mechanism: Mechanism) -> Result<Entry, String> {
    if let Some(entry) = entries.iter().find(|entry| !BUILT_IN.contains(&&*entry.class)) {
        return Err(format!("Plimsoll cannot load Java classes, and {} is not built in", entry.class));
    }
    // Java's clients accept either password module for both mechanisms.
    let (class, alternative) = match mechanism {
        Mechanism::Plain => (PLAIN, SCRAM),
        Mechanism::ScramSha256 | Mechanism::ScramSha512 => (SCRAM, PLAIN),
        Mechanism::OauthBearer => (OAUTH, OAUTH),
        Mechanism::Gssapi => (KERBEROS, KERBEROS),
    };
    let position = |class| entries.iter().position(|entry| entry.class == class);
    let index = position(class).or_else(|| position(alternative));
    index
        .map(|index| entries.swap_remove(index))
        .ok_or_else(|| format!("{mechanism} needs the login module {class}"))
}
