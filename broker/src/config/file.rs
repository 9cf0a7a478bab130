//! Loads `server.properties` and the overrides of the command line.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::key::{Properties, items};
use super::support::{Support, support};
use super::{legacy, providers};

/// The keys whose values are lists of directories.
const DIRECTORY_KEYS: [&str; 3] = ["log.dirs", "log.dir", "metadata.log.dir"];

/// Why a configuration cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: std::io::Error,
    },
    /// An override on the command line without `=`.
    #[error("`{0}` is not of the form key=value")]
    Override(String),
}

/// The loaded properties, with details of their source for diagnostics.
#[derive(Default)]
pub(super) struct Loaded {
    pub(super) properties: Properties,
    /// The line of each key that is in the file.
    pub(super) lines: BTreeMap<String, usize>,
    /// The keys with a value from a config provider, which may be a secret.
    pub(super) provided: BTreeSet<String>,
    /// The keys whose value has non-ASCII characters. Plimsoll decodes them as UTF-8, whereas Kafka would decode them
    /// as Latin-1.
    pub(super) utf8: BTreeSet<String>,
    /// The keys whose value could not be resolved, each with an error message. These keys are omitted from
    /// `properties`.
    pub(super) unreadable: BTreeMap<String, String>,
}

/// Reads a file, applies `overrides` (`key=value`), and resolves the variables of `config.providers`.
///
/// # Errors
/// See [`FileError`].
pub fn load(path: &Path, overrides: &[String]) -> Result<Properties, FileError> {
    let mut loaded = Loaded::read(path, overrides)?;
    match loaded.unreadable.pop_first() {
        Some((_, cause)) => Err(FileError::Read { path: path.into(), source: std::io::Error::other(cause) }),
        None => Ok(loaded.properties),
    }
}

impl Loaded {
    pub(super) fn read(path: &Path, overrides: &[String]) -> Result<Self, FileError> {
        let content = std::fs::read(path).map_err(|source| FileError::Read { path: path.into(), source })?;
        let mut loaded = Self::parse(&content);
        for text in overrides {
            let (key, value) = text.split_once('=').ok_or_else(|| FileError::Override(text.clone()))?;
            let key = key.trim();
            loaded.unreadable.remove(key);
            loaded.utf8.remove(key);
            loaded.properties.insert(key.to_owned(), value.trim().to_owned());
        }
        loaded.find_kafkas_directories();
        loaded.resolve();
        legacy::translate(&mut loaded.properties);
        loaded.properties.retain(|key, _| !loaded.unreadable.contains_key(key));
        Ok(loaded)
    }

    fn parse(content: &[u8]) -> Self {
        let mut loaded = Self::default();
        let text = str::from_utf8(content).unwrap_or_default();
        let unescaped: BTreeSet<char> = text.chars().filter(|letter| !letter.is_ascii()).collect();
        for entry in wire::properties::entries(content) {
            let key = entry.key;
            let line = entry.line;
            if entry.has_bad_escape {
                let cause =
                    format!("line {line} has \\u without four hexadecimal digits; write a backslash as \\\\");
                loaded.unreadable.insert(key.clone(), cause);
            }
            if entry.value.chars().any(|letter| unescaped.contains(&letter)) {
                loaded.utf8.insert(key.clone());
            }
            loaded.lines.insert(key.clone(), line);
            loaded.properties.insert(key, entry.value);
        }
        loaded
    }

    /// Substitutes the Latin-1 spelling of a non-ASCII directory path if only that spelling exists on disk. Kafka
    /// decodes the config file as Latin-1, so it creates such directories under garbled names.
    fn find_kafkas_directories(&mut self) {
        let existing = |path: &str| {
            let latin1: String = path.bytes().map(char::from).collect();
            if !Path::new(path).exists() && Path::new(&latin1).exists() { latin1 } else { path.to_owned() }
        };
        for key in DIRECTORY_KEYS.into_iter().filter(|key| self.utf8.contains(*key)) {
            if let Some(value) = self.properties.get_mut(key) {
                *value = items(value).map(existing).collect::<Vec<_>>().join(",");
            }
        }
    }

    fn resolve(&mut self) {
        let written = self.properties.clone();
        for (key, value) in &mut self.properties {
            match providers::resolve(&written, key, value) {
                Ok(None) => {}
                Ok(Some(resolved)) => {
                    *value = resolved;
                    self.provided.insert(key.clone());
                }
                Err(cause) => drop(self.unreadable.insert(key.clone(), cause)),
            }
        }
    }
}

/// The keys that have no effect: unknown ones, and Kafka's keys that are not implemented.
pub fn without_effect(properties: &Properties) -> impl Iterator<Item = &str> {
    properties.keys().map(String::as_str).filter(|name| support(name) != Some(Support::Implemented))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_win_and_unknown_keys_are_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "broker.id=3\nnum.partitions=2\nnum.network.threads=8\n").unwrap();
        let properties = load(file.path(), &["num.partitions=5".to_owned()]).unwrap();
        assert_eq!(properties["num.partitions"], "5");
        assert_eq!(properties["node.id"], "3");
        assert_eq!(without_effect(&properties).collect::<Vec<_>>(), ["num.network.threads"]);
        assert!(load(file.path(), &["nothing".to_owned()]).is_err());
    }

    #[test]
    fn a_directory_that_kafka_created_from_utf8_is_found() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("server.properties");
        let root = home.path().display();
        std::fs::write(&file, format!("log.dirs={root}/zürich, {root}/genève")).unwrap();
        std::fs::create_dir(home.path().join("zÃ¼rich")).unwrap();
        assert_eq!(load(&file, &[]).unwrap()["log.dirs"], format!("{root}/zÃ¼rich,{root}/genève"));
    }

    #[test]
    fn each_of_kafkas_providers_is_resolved() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("server.properties");
        let root = home.path().display();
        std::fs::write(home.path().join("site"), "zone = a\r\n").unwrap();
        std::fs::write(home.path().join("password"), "s3cret\n").unwrap();
        let text = format!(
            "config.providers=f, d,e
             config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider
             config.providers.d.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
             config.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
             broker.rack=${{e:CARGO_PKG_NAME}}-${{f:{root}/site:zone}}
             ssl.key.password=${{d:{root}:password}}"
        );
        std::fs::write(&file, text).unwrap();
        let properties = load(&file, &[]).unwrap();
        assert_eq!((&*properties["broker.rack"], &*properties["ssl.key.password"]), ("broker-a", "s3cret"));
        for (setting, cause) in [
            ("config.providers.e.param.allowlist.pattern=KAFKA_.*".to_owned(), "allowlist.pattern"),
            ("config.providers.f.param.allowed.paths=/etc/none".to_owned(), "allowed.paths"),
            (format!("broker.rack=${{f:{root}/site:rack}}"), "no such key"),
            (format!("broker.rack=${{d:{root}/other:{root}/password}}"), "the name of a file"),
        ] {
            let error = load(&file, &[setting]).unwrap_err().to_string();
            assert!(error.contains("broker.rack") && error.contains(cause), "{error}");
        }
    }
}
