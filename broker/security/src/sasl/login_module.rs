//! Finds a mechanism's JAAS entry: in `sasl.jaas.config`, or else in the JAAS file.

use std::collections::BTreeMap;

use super::jaas::{self, Entry};
use super::settings::{Properties, Settings, UNRESOLVED, is_unresolved};
use super::{JAAS_FILE_KEY, Mechanism, Secret, SettingError};
use crate::jvm;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule";
pub(super) const BUILT_IN: [&str; 4] = [PLAIN, SCRAM, OAUTH, KERBEROS];

/// The options of a mechanism's login module.
#[derive(Debug)]
pub(super) struct LoginModule {
    /// The config key to name in error messages: the one that the JAAS options came from or, if there are none, the
    /// one that the operator should set.
    key: String,
    options: BTreeMap<String, Secret>,
    /// The `user_NAME` options of all `PlainLoginModule` entries.
    pub(super) plain_users: BTreeMap<String, Secret>,
}

impl LoginModule {
    /// Finds the mechanism's login module. Without a JAAS configuration its options are empty, and the mechanism
    /// reports any that it requires.
    pub(super) fn find(settings: &Settings<'_>, mechanism: Mechanism) -> Result<Self, SettingError> {
        if let Some(option) = jvm::indirect(settings.properties) {
            let reason = "this JVM option names a file that is not read, and that may have security settings";
            return Err(settings.error(option, reason));
        }

        let (inline_key, inline) = settings.most_specific("sasl.jaas.config");
        let file =
            [JAAS_FILE_KEY, jvm::JAAS_FILE].into_iter().find_map(|key| Some((key, settings.get(key)?)));
        let (key, entries) = match (inline, file) {
            (Some(text), _) => (inline_key, parse_inline(text)),
            (None, Some(_)) if settings.properties.contains_key(&inline_key) => {
                (inline_key, Err("it is blank. Remove it to use the JAAS file".to_owned()))
            }
            (None, Some((key, path))) => (key.to_owned(), read_section(path, settings)),
            (None, None) => {
                return Ok(Self { key: inline_key, options: BTreeMap::new(), plain_users: BTreeMap::new() });
            }
        };

        let chosen = entries.and_then(|entries| {
            entries.iter().try_for_each(|entry| check_class(&entry.class, settings.properties))?;
            Ok((plain_users(&entries), choose(entries, mechanism)?))
        });
        match chosen {
            Ok((plain_users, entry)) => Ok(Self { key, options: entry.options, plain_users }),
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

    /// The options whose names begin with `prefix`, with the prefix stripped.
    pub(super) fn with_prefix(&self, prefix: &str) -> BTreeMap<String, Secret> {
        with_prefix(&self.options, prefix).collect()
    }

    pub(super) fn error(&self, reason: impl Into<String>) -> SettingError {
        SettingError { key: self.key.clone(), reason: reason.into() }
    }
}

fn with_prefix(options: &BTreeMap<String, Secret>, prefix: &str) -> impl Iterator<Item = (String, Secret)> {
    options
        .iter()
        .filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone())))
}

/// Collects the PLAIN users and passwords. If several JAAS entries define a user, the first wins.
fn plain_users(entries: &[Entry]) -> BTreeMap<String, Secret> {
    let entries = entries.iter().rev().filter(|entry| entry.class == PLAIN);
    entries.flat_map(|entry| with_prefix(&entry.options, "user_")).collect()
}

/// Parses a `sasl.jaas.config` value. As in Kafka, references to system properties are not expanded.
fn parse_inline(text: &str) -> Result<Vec<Entry>, String> {
    let entries = jaas::parse_entries(text).map_err(|error| error.to_string())?;
    let [entry] = &entries[..] else { return Err("exactly one login module is expected".to_owned()) };
    match entry.options.iter().find(|(_, value)| is_unresolved(value.expose())) {
        Some((name, _)) => Err(format!("in the option {name}, {UNRESOLVED}")),
        None => Ok(entries),
    }
}

fn read_section(path: &str, settings: &Settings<'_>) -> Result<Vec<Entry>, String> {
    // Strip a leading `=` (Java's `-Dname==path` syntax) and a `file:` URL scheme to get a plain path.
    let path = expand(path.trim_start_matches('='), settings.properties)?;
    let path = path.strip_prefix("file:").map_or(&*path, |rest| rest.strip_prefix("//").unwrap_or(rest));
    let text = std::fs::read(path).map_err(|error| format!("cannot read {path}: {error}"))?;
    let text = String::from_utf8_lossy(&text);
    let mut sections = jaas::parse_file(&text).map_err(|error| format!("{path}: {error}"))?;

    for (name, value) in sections.values_mut().flatten().flat_map(|entry| &mut entry.options) {
        let expanded = expand(value.expose(), settings.properties);
        *value = expanded.map_err(|reason| format!("{path}: in the option {name}, {reason}"))?.into();
    }

    let listener = settings.listener.as_deref();
    let name = if listener.is_some() { "KafkaServer" } else { "KafkaClient" };
    // Prefer the listener's own JAAS section, but ignore it if it is empty, as Java does.
    let own = listener.and_then(|listener| sections.remove(&format!("{listener}.{name}")));
    let own = own.filter(|entries| !entries.is_empty());
    own.or_else(|| sections.remove(name)).ok_or_else(|| format!("{path} has no section {name}"))
}

fn expand(text: &str, properties: &Properties) -> Result<String, String> {
    match jvm::expand(properties, text) {
        Err(name) => Err(format!("the system property {name} is not set. Add -D{name}=VALUE to KAFKA_OPTS")),
        Ok(expanded) if expanded.is_empty() && !text.is_empty() => {
            Err(format!("the system properties of {text} are empty"))
        }
        Ok(expanded) => Ok(expanded),
    }
}

fn check_class(class: &str, properties: &Properties) -> Result<(), String> {
    const ALLOWED: &str = "org.apache.kafka.allowed.login.modules";
    const DISALLOWED: &str = "org.apache.kafka.disallowed.login.modules";
    if !BUILT_IN.contains(&class) {
        return Err(format!("Plimsoll cannot load Java classes, and {class} is not built in"));
    }
    match (jvm::lists(properties, ALLOWED, class), jvm::lists(properties, DISALLOWED, class)) {
        (Some(false), _) => Err(format!("the JVM option -D{ALLOWED} does not list {class}")),
        (None, Some(true)) => Err(format!("the JVM option -D{DISALLOWED} lists {class}")),
        _ => Ok(()),
    }
}

fn choose(mut entries: Vec<Entry>, mechanism: Mechanism) -> Result<Entry, String> {
    // Accept both `PlainLoginModule` and `ScramLoginModule` for PLAIN and for SCRAM, as Java clients do.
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
