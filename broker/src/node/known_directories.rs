//! Distinguishes a new log directory from one whose disk is not mounted or was replaced.
//!
//! A new directory and one whose disk is unmounted or replaced both look empty. Formatting the latter would restart
//! its partitions at offset 0, and could write acknowledged records where a later mount hides them. To tell them
//! apart, each directory holds a file that lists the node's other directories.

use std::fs;
use std::path::{Path, PathBuf};

use storage::MetaProperties;

use crate::config::ConfigError;

/// The file that lists the node's other directories: a line with the format version, then one path per line.
const FILE: &str = ".plimsoll_directories";
const VERSION: &str = "0";

fn read(directory: &Path) -> String {
    fs::read_to_string(directory.join(FILE)).unwrap_or_default()
}

/// Returns an error if a log directory was in use before and has since lost its files.
pub(super) fn check(log_dirs: &[PathBuf], all: &[PathBuf], cluster_id: &str) -> Result<(), ConfigError> {
    let is_blank =
        |path: &Path| matches!(MetaProperties::read(path), Ok(None)) && !path.join(".lock").exists();
    let was_used =
        |path: &Path| all.iter().any(|other| read(other).lines().skip(1).any(|line| Path::new(line) == path));
    let Some(lost) = log_dirs.iter().find(|path| is_blank(path) && was_used(path)) else { return Ok(()) };
    let advice = format!(
        "this directory was in use, but now has no meta.properties. Check that its disk is mounted. Only if the \
         disk was replaced, repeat this node's `plimsoll format` with `--ignore-formatted \
         --cluster-id={cluster_id}`; partitions without another replica then start empty"
    );
    Err(ConfigError::new("log.dirs", &lost.to_string_lossy(), advice))
}

/// Writes a file into each directory in `all` that lists the rest of them. A failed write is only logged.
pub(super) fn record(all: &[PathBuf]) {
    for directory in all.iter().filter(|_| all.len() > 1) {
        let others = all.iter().filter(|other| *other != directory);
        let content =
            others.fold(format!("{VERSION}\n"), |text, other| format!("{text}{}\n", other.display()));
        if read(directory) != content
            && let Err(error) = fs::write(directory.join(FILE), content)
        {
            tracing::warn!(path = %directory.display(), %error, "cannot record the node's other directories");
        }
    }
}
