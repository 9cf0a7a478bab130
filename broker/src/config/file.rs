//! Loads `server.properties` and the overrides of the command line.

use std::path::{Path, PathBuf};

use super::broker::BROKER;
use super::key::Properties;
use super::listener_keys::listener_key;
use super::providers;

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

/// Reads a file, then lays `overrides` (`key=value`) over it and resolves the variables of `config.providers`.
///
/// # Errors
/// See [`FileError`].
pub fn load(path: &Path, overrides: &[String]) -> Result<Properties, FileError> {
    let content = std::fs::read(path).map_err(|source| FileError::Read { path: path.into(), source })?;
    let mut properties = wire::properties::parse(&content);
    for text in overrides {
        let (key, value) = text.split_once('=').ok_or_else(|| FileError::Override(text.clone()))?;
        properties.insert(key.trim().to_owned(), value.trim().to_owned());
    }
    let unresolved = |cause| FileError::Read { path: path.into(), source: std::io::Error::other(cause) };
    let mut properties = providers::resolve(&properties).map_err(unresolved)?;
    // The name that node.id had before KRaft.
    if let Some(id) = properties.remove("broker.id") {
        properties.entry("node.id".to_owned()).or_insert(id);
    }
    Ok(properties)
}

/// The keys that have no effect: unknown ones, and Kafka's that set something which is not here.
pub fn without_effect(properties: &Properties) -> impl Iterator<Item = &str> {
    let has_effect = |name: &str| {
        BROKER.iter().any(|key| key.name == name)
            || listener_key(name).is_some()
            || security::sasl::reads_key(name)
            || name.starts_with("config.providers")
    };
    properties.keys().map(String::as_str).filter(move |name| !has_effect(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_win_and_unknown_keys_are_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "broker.id=3\nnum.partitions=2\nnum.io.threads=8\n").unwrap();
        let properties = load(file.path(), &["num.partitions=5".to_owned()]).unwrap();
        assert_eq!(properties["num.partitions"], "5");
        assert_eq!(properties["node.id"], "3");
        assert_eq!(without_effect(&properties).collect::<Vec<_>>(), ["num.io.threads"]);
        assert!(load(file.path(), &["nothing".to_owned()]).is_err());
    }
}
