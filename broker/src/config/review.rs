//! Lists everything in a configuration that stops start-up or behaves differently from Kafka.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use super::broker::{BROKER, BrokerConfig};
use super::file::{FileError, Loaded};
use super::key::{ConfigError, Properties, items};
use super::listener::{SecurityProtocol, split_prefix};
use super::listener_keys::{is_sensitive, listener_key};
use super::node::{NodeConfig, listener_errors};
use super::security::{check_client_auth, check_supported};
use super::support::{Support, is_harmless, nearest, support};
use super::{acls, consistency, providers, tiering};

/// The required keys, each with a placeholder value so that validation can continue if the key is missing.
const REQUIRED: [(&str, &str, &str); 2] = [
    ("process.roles", "broker,controller", "broker, controller or both are expected"),
    ("node.id", "0", "this node's id is expected"),
];
const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// A problem with one key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    /// The key, or `line N` if its text might be a secret.
    pub(crate) key: String,
    /// Whether the problem is fatal at start-up, rather than a warning.
    pub(crate) blocks: bool,
    /// A description of the problem. It names the key, and never includes a secret.
    pub(crate) message: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Returns the errors and warnings for a `server.properties` file, with fatal errors first. It changes nothing, and
/// does not open key stores or JAAS files.
pub(crate) fn review(path: &Path) -> Result<Vec<Finding>, FileError> {
    load_reviewed(path, &[]).map(|(_, findings)| findings)
}

/// Loads a configuration, and returns it with its errors and warnings. If there are errors, properties may be
/// missing.
pub(crate) fn load_reviewed(
    path: &Path,
    overrides: &[String],
) -> Result<(Properties, Vec<Finding>), FileError> {
    let loaded = Loaded::read(path, overrides)?;
    let findings = findings(&loaded);
    Ok((loaded.properties, findings))
}

/// Returns the errors and warnings for properties that were built in memory.
pub(crate) fn review_properties(properties: &Properties) -> Vec<Finding> {
    findings(&Loaded { properties: properties.clone(), ..Loaded::default() })
}

fn findings(loaded: &Loaded) -> Vec<Finding> {
    let mut review = Review { loaded, findings: BTreeSet::new() };
    review.run();
    let mut findings = Vec::from_iter(review.findings);
    findings.sort_by_key(|finding| !finding.blocks);
    findings
}

struct Review<'a> {
    loaded: &'a Loaded,
    findings: BTreeSet<Finding>,
}

impl Review<'_> {
    fn run(&mut self) {
        let loaded = self.loaded;
        for (key, cause) in &loaded.unreadable {
            self.add(&self.label(key), true, cause.clone());
        }
        let mut valid = loaded.properties.clone();
        valid.retain(|key, value| self.check_key(key, value));
        self.check_identity();
        for (key, placeholder, _) in REQUIRED {
            valid.entry(key.to_owned()).or_insert_with(|| placeholder.to_owned());
        }
        self.refuse_all(acls::errors(&valid));
        match BrokerConfig::read(&valid) {
            Ok(config) => self.check_together(&valid, &config),
            Err(error) => self.refuse(error),
        }
    }

    /// Validates one property, records any problem, and returns whether the value can be used.
    fn check_key(&mut self, key: &str, value: &str) -> bool {
        match support(key) {
            None => self.unknown(key),
            Some(Support::Unsupported { reason, harmless }) if !is_harmless(value, harmless) => {
                self.warn(key, &format!("is not supported, and is ignored. {reason}"));
            }
            Some(Support::Implemented) => self.check_reading(key, value),
            Some(_) => {}
        }
        let checked =
            BROKER.iter().find(|known| known.name == key).map_or(Ok(()), |known| known.check(value));
        checked.and_then(|()| check_supported(key, value)).map_err(|error| self.refuse(error)).is_ok()
    }

    fn unknown(&mut self, key: &str) {
        let label = self.label(key);
        let advice = match nearest(key) {
            Some(meant) => format!(". Did you mean {meant}?"),
            None if label != key => ". Does the line before it lack a final backslash?".to_owned(),
            None => String::new(),
        };
        self.warn(&label, &format!("is not a known key, and is ignored{advice}"));
    }

    /// Warns if a value may be interpreted differently than the operator expects.
    fn check_reading(&mut self, key: &str, value: &str) {
        if self.loaded.utf8.contains(key) {
            self.warn(key, "is read as UTF-8, which Kafka reads as Latin-1. Both read \\uXXXX escapes alike");
        }
        if providers::has_variable(value) && !self.loaded.provided.contains(key) {
            self.warn(key, "has a ${...} variable of no provider in config.providers, which is used as text");
        }
        match key {
            "replica.selector.class" if !is_harmless(value, RACK_AWARE_SELECTOR) => {
                self.warn(key, "names a Java plugin. Only Kafka's RackAwareReplicaSelector is built in");
            }
            "group.consumer.assignors" if items(value).any(|name| super::assignor_name(name).is_none()) => {
                self.warn(key, "names a Java plugin, which is ignored. Only uniform and range are built in");
            }
            _ => {}
        }
    }

    fn check_identity(&mut self) {
        let properties = &self.loaded.properties;
        let unreadable = &self.loaded.unreadable;
        if self.is_zookeeper_mode() {
            let message = "zookeeper.connect is set and process.roles is not, so this broker runs in ZooKeeper \
                           mode. Migrate the cluster to KRaft with Kafka 3.9 first";
            return self.add("zookeeper.connect", true, message.to_owned());
        }
        for (key, _, expected) in REQUIRED {
            if !properties.contains_key(key) && !unreadable.contains_key(key) {
                self.add(key, true, format!("{key} is not set: {expected}"));
            }
        }
        let number = |key: &str| properties.get(key).map(|value| value.parse::<i32>().ok());
        if let Some(id) = properties.get("broker.id").filter(|_| number("broker.id") != number("node.id")) {
            self.refuse(ConfigError::new("broker.id", id, "it must equal node.id, which replaces it"));
        }
    }

    fn is_zookeeper_mode(&self) -> bool {
        let is_set = |key: &str| self.loaded.properties.get(key).is_some_and(|value| !value.is_empty());
        is_set("zookeeper.connect") && !is_set("process.roles")
    }

    fn check_together(&mut self, properties: &Properties, config: &BrokerConfig) {
        self.refuse_all(config.pressure.check().err());
        self.refuse_all(check_client_auth(properties, config).err());
        self.refuse_all(consistency::errors(config));
        self.refuse_all(tiering::check_store(config, properties).err());
        self.check_listener_keys(properties, config);
        let errors = listener_errors(config);
        // Skip the cross-checks after a missing or invalid value, because their errors would only mislead.
        let is_blocked = |key: &str| self.findings.iter().any(|found| found.blocks && found.key == key);
        let inputs =
            ["process.roles", "node.id", "zookeeper.connect", "listeners", "controller.quorum.voters"];
        if !errors.is_empty() || inputs.into_iter().any(is_blocked) {
            return self.refuse_all(errors);
        }
        match NodeConfig::read(config) {
            Ok(node) => {
                for (blocks, error) in consistency::of_node(config, &node) {
                    self.report(error, blocks);
                }
            }
            Err(error) => self.refuse(error),
        }
    }

    /// Validates the TLS and SASL keys. An invalid value prevents start-up only if a listener uses it.
    fn check_listener_keys(&mut self, properties: &Properties, config: &BrokerConfig) {
        let mut names = config.controller_listener_names.clone();
        names.extend(config.listeners.iter().filter_map(|it| Some(it.split_once("://")?.0.to_owned())));
        for (key, value) in properties.iter().filter(|(_, value)| !value.is_empty()) {
            let listener = split_prefix(key).map(|(listener, _)| listener);
            let readers = names.iter().filter(|name| listener.is_none_or(|it| it.eq_ignore_ascii_case(name)));
            let protocols: Vec<_> =
                readers.filter_map(|name| SecurityProtocol::of(config, name).ok()).collect();
            if let Some(class) = security::sasl::foreign_class(key, value)
                && protocols.iter().any(|protocol| protocol.has_sasl())
            {
                self.add(
                    key,
                    true,
                    format!("{key}: Plimsoll cannot load Java classes, and {class} is not built in"),
                );
            }
            if let Some(Err(error)) = listener_key(key).map(|known| known.check(value)) {
                let is_read = protocols.iter().any(|protocol| *protocol != SecurityProtocol::Plaintext);
                self.report(ConfigError { key: key.clone(), ..error }, is_read);
            }
        }
    }

    /// Returns how to refer to `key` in messages: normally by name, but by line number if it does not look like a
    /// config key. A badly escaped multi-line secret is parsed as several keys, and printing them would leak it.
    fn label(&self, key: &str) -> String {
        let is_plain = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '.' | '_' | '-');
        let has_value =
            self.loaded.properties.get(key).is_none_or(|value| !value.trim_matches('=').is_empty());
        let is_key =
            key.chars().all(is_plain) && has_value || support(key).is_some() || nearest(key).is_some();
        match self.loaded.lines.get(key) {
            Some(line) if !is_key => format!("line {line}"),
            _ => key.to_owned(),
        }
    }

    fn refuse_all(&mut self, errors: impl IntoIterator<Item = ConfigError>) {
        errors.into_iter().for_each(|error| self.refuse(error));
    }

    fn refuse(&mut self, error: ConfigError) {
        self.report(error, true);
    }

    fn report(&mut self, mut error: ConfigError, blocks: bool) {
        let has_user = error.value.contains('@') && error.key.contains("endpoint");
        if is_sensitive(&error.key) || self.loaded.provided.contains(&error.key) || has_user {
            error.value = "[hidden]".to_owned();
        }
        self.add(&error.key, blocks, error.to_string());
    }

    fn warn(&mut self, key: &str, predicate: &str) {
        self.add(key, false, format!("{key} {predicate}"));
    }

    fn add(&mut self, key: &str, blocks: bool, message: String) {
        self.findings.insert(Finding { key: key.to_owned(), blocks, message });
    }
}

#[cfg(test)]
mod tests;
