//! Distinguishes a new log directory from one whose disk is not mounted or was replaced.
//!
//! A new directory and one whose disk is unmounted or replaced both look empty. Formatting the latter would restart
//! its partitions at offset 0, and could write acknowledged records where a later mount hides them. To tell them
//! apart, each directory holds a file that lists the node's other directories.
//!
//! A full directory may have had no room to list a new one. So a directory that the broker formats is also taken for
//! the possible successor of a removed one, until every replica has a log.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use storage::MetaProperties;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::config::ConfigError;
use crate::metrics::Problems;
use crate::replica::RemovedDirectories;

/// The file that lists the node's other directories: a line with the format version, then one path per line.
const FILE: &str = ".plimsoll_directories";
const VERSION: &str = "0";
/// Appended to the path of a directory that the broker has formatted, it stands for a disk that may have been there.
const EARLIER_DISK: &str = "(earlier disk)";
/// How often a list that found no space is written again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

fn read(directory: &Path) -> String {
    fs::read_to_string(directory.join(FILE)).unwrap_or_default()
}

/// The log directories that no broker has formatted or opened.
pub(super) fn blank(log_dirs: &[PathBuf]) -> Vec<PathBuf> {
    let is_blank = |path: &&PathBuf| {
        matches!(MetaProperties::read(path), Ok(None)) && !path.join(directory_lock::FILE).exists()
    };
    log_dirs.iter().filter(is_blank).cloned().collect()
}

/// Returns an error if a log directory was in use before and has since lost its files.
pub(super) fn check(log_dirs: &[PathBuf], all: &[PathBuf], cluster_id: &str) -> Result<(), ConfigError> {
    let used = listed(all);
    let Some(lost) = blank(log_dirs).into_iter().find(|path| used.contains(path)) else {
        return Ok(());
    };
    let advice = format!(
        "this directory was in use, but now has no meta.properties. Check that its disk is mounted. Only if the \
         disk was replaced, repeat this node's `plimsoll format` with `--ignore-formatted \
         --cluster-id={cluster_id}`; partitions without another replica then start empty"
    );
    Err(ConfigError::new("log.dirs", &lost.to_string_lossy(), advice))
}

/// The paths that any directory in `all` lists.
fn listed(all: &[PathBuf]) -> BTreeSet<PathBuf> {
    let texts = Vec::from_iter(all.iter().map(|directory| read(directory)));
    texts.iter().flat_map(|text| text.lines().skip(1)).map(PathBuf::from).collect()
}

/// The lists of a running broker's directories.
pub(super) struct KnownDirectories {
    all: Vec<PathBuf>,
    /// The directories that are no longer configured, and may hold a partition's only log. It stays locked while the
    /// lists are written.
    removed: Mutex<BTreeSet<PathBuf>>,
    /// The directories that had no space for their list.
    outdated: watch::Sender<BTreeSet<PathBuf>>,
}

impl KnownDirectories {
    /// Records the configured directories, of which this start has formatted some.
    pub(super) fn update(all: Vec<PathBuf>, formatted: &[PathBuf]) -> Arc<Self> {
        let mut removed = listed(&all);
        removed.retain(|path| !all.contains(path));
        if !removed.is_empty() {
            tracing::info!(?removed, "directories were removed from this node's configuration");
        }
        removed.extend(formatted.iter().map(|path| path.join(EARLIER_DISK)));
        let known = Self { all, removed: Mutex::new(removed), outdated: watch::Sender::default() };
        known.record(&known.all);
        Arc::new(known)
    }

    /// The removed directories, if there are any. They stay listed until the result is called.
    pub(super) fn removed(self: &Arc<Self>) -> Option<RemovedDirectories> {
        if self.removed.lock().is_empty() {
            return None;
        }
        let known = Arc::clone(self);
        Some(Box::new(move || {
            known.removed.lock().clear();
            known.record(&known.all);
        }))
    }

    /// Returns a callback that lists a problem for each outdated list.
    pub(super) fn problems(&self) -> Problems {
        let outdated = self.outdated.subscribe();
        let describe = |path: &PathBuf| {
            format!("{} has no space to record the node's other directories in {FILE}", path.display())
        };
        Arc::new(move || outdated.borrow().iter().map(describe).collect())
    }

    /// Writes the outdated lists again until they fit, and for the last time when the broker stops.
    pub(super) async fn retry(self: Arc<Self>, stop: CancellationToken) {
        let mut outdated = self.outdated.subscribe();
        while !stop.is_cancelled() {
            let due = async {
                // The channel cannot close, because `self` has the sender.
                let _ = outdated.wait_for(|paths| !paths.is_empty()).await;
                tokio::time::sleep(RETRY_INTERVAL).await;
            };
            stop.run_until_cancelled(due).await;
            let paths = Vec::from_iter(outdated.borrow().iter().cloned());
            if !paths.is_empty() {
                let known = Arc::clone(&self);
                // Ignore the result: it fails only when the runtime is shutting down.
                let _ = tokio::task::spawn_blocking(move || known.record(&paths)).await;
            }
        }
    }

    /// Writes a file into each of `directories` that lists the node's others, and the removed ones.
    fn record(&self, directories: &[PathBuf]) {
        let removed = self.removed.lock();
        for directory in directories {
            let others = self.all.iter().filter(|other| *other != directory).chain(removed.iter());
            let paths: String = others.map(|other| format!("{}\n", other.display())).collect();
            let (present, content) = (read(directory), format!("{VERSION}\n{paths}"));
            let is_current = present == content || present.is_empty() && paths.is_empty();
            let written = if is_current { Ok(()) } else { replace(directory, &content) };
            if let Err(error) = &written
                && !self.outdated.borrow().contains(directory)
            {
                tracing::warn!(path = %directory.display(), %error, "cannot record the node's other directories");
            }
            let is_full = written.is_err_and(|error| {
                matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            });
            self.outdated.send_if_modified(|outdated| {
                if is_full { outdated.insert(directory.clone()) } else { outdated.remove(directory) }
            });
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
