//! Resolves the log and metadata directories from a node's configuration.

use std::path::{Path, PathBuf};

use super::BrokerConfig;

/// Stands for all directories in `cordoned.log.dirs`.
const ALL: &str = "*";

/// The log directories, without duplicates.
pub(crate) fn log_dirs(config: &BrokerConfig) -> Vec<PathBuf> {
    let mut directories: Vec<PathBuf> = Vec::new();
    for directory in config.log_dirs.as_ref().unwrap_or(&config.log_dir) {
        let directory = PathBuf::from(directory);
        if !directories.contains(&directory) {
            directories.push(directory);
        }
    }
    directories
}

/// The directory of a controller's metadata log.
pub(crate) fn metadata_dir(config: &BrokerConfig) -> PathBuf {
    let configured = config.metadata_log_dir.as_ref().map(PathBuf::from);
    configured.or_else(|| log_dirs(config).into_iter().next()).unwrap_or_default()
}

pub(crate) fn is_cordoned(config: &BrokerConfig, path: &Path) -> bool {
    config.cordoned_log_dirs.iter().any(|cordoned| cordoned == ALL || Path::new(cordoned) == path)
}

/// The first entry of a `cordoned.log.dirs` value that is not one of this broker's directories.
pub(crate) fn not_a_directory<'a>(config: &BrokerConfig, cordoned: &'a str) -> Option<&'a str> {
    let directories = log_dirs(config);
    let is_known =
        |path: &str| path == ALL || directories.iter().any(|directory| directory == Path::new(path));
    cordoned.split(',').map(str::trim).find(|path| !path.is_empty() && !is_known(path))
}
