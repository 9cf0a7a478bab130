//! Distinguishes a new log directory from one whose disk is not mounted or was replaced.
//!
//! A new directory and one whose disk is unmounted or replaced both look empty. Formatting the latter would restart
//! its partitions at offset 0, and could write acknowledged records where a later mount hides them. To tell them
//! apart, each directory holds a file that lists the node's other directories.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use storage::MetaProperties;

use crate::config::ConfigError;
use crate::replica::RemovedDirectories;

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
    let used = listed(all);
    let Some(lost) = log_dirs.iter().find(|path| is_blank(path) && used.contains(*path)) else {
        return Ok(());
    };
    let advice = format!(
        "this directory was in use, but now has no meta.properties. Check that its disk is mounted. Only if the \
         disk was replaced, repeat this node's `plimsoll format` with `--ignore-formatted \
         --cluster-id={cluster_id}`; partitions without another replica then start empty"
    );
    Err(ConfigError::new("log.dirs", &lost.to_string_lossy(), advice))
}

/// Records the configured directories. Those that are no longer configured may hold a partition's only log, so they
/// stay listed until the result is called.
pub(super) fn update(all: Vec<PathBuf>) -> Option<RemovedDirectories> {
    let mut removed = listed(&all);
    removed.retain(|path| !all.contains(path));
    record(&all, &removed);
    if removed.is_empty() {
        return None;
    }
    tracing::info!(?removed, "directories were removed from this node's configuration");
    Some(Box::new(move || record(&all, &BTreeSet::new())))
}

/// The paths that any directory in `all` lists.
fn listed(all: &[PathBuf]) -> BTreeSet<PathBuf> {
    let texts = Vec::from_iter(all.iter().map(|directory| read(directory)));
    texts.iter().flat_map(|text| text.lines().skip(1)).map(PathBuf::from).collect()
}

/// Writes a file into each directory in `all` that lists the rest of them, and the `removed` ones. A failed write is
/// only logged.
fn record(all: &[PathBuf], removed: &BTreeSet<PathBuf>) {
    for directory in all {
        let others = all.iter().filter(|other| *other != directory).chain(removed);
        let paths: String = others.map(|other| format!("{}\n", other.display())).collect();
        let (present, content) = (read(directory), format!("{VERSION}\n{paths}"));
        let is_current = present == content || present.is_empty() && paths.is_empty();
        if !is_current && let Err(error) = replace(directory, &content) {
            tracing::warn!(path = %directory.display(), %error, "cannot record the node's other directories");
        }
    }
}

/// Keeps the old list if the disk is full or the power fails.
fn replace(directory: &Path, content: &str) -> io::Result<()> {
    let temporary = directory.join(format!("{FILE}.tmp"));
    let written = fs::File::create(&temporary).and_then(|mut file| {
        file.write_all(content.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, directory.join(FILE))
    });
    // Ignore a second error: the first one is reported.
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))
}
