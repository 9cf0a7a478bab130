//! Gives each log the budgets of its log directory, for open files and for cached records.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::descriptors::Pool;

/// Lets a log find its budgets from its path. Two brokers in one process share no entry.
static BY_DIRECTORY: Mutex<BTreeMap<PathBuf, Weak<Budgets>>> = Mutex::new(BTreeMap::new());

/// The total size of a broker's tail caches.
#[derive(Clone, Debug, Default)]
pub(crate) struct CachedBytes(pub(in crate::log) Arc<AtomicUsize>);

/// What the logs of one log directory share.
#[derive(Debug)]
pub(crate) struct Budgets {
    pub(super) descriptors: Pool,
    /// Shared with the broker's other directories.
    pub(in crate::log) cached_bytes: CachedBytes,
}

impl Budgets {
    /// Gives a broker's directories new budgets, which last for as long as the results or their logs do.
    pub(crate) fn divide(directories: &[PathBuf]) -> Vec<Arc<Self>> {
        let cached_bytes = CachedBytes::default();
        let mut by_directory = BY_DIRECTORY.lock();
        by_directory.retain(|_, budgets| budgets.strong_count() > 0);
        let mut divided = Vec::new();
        for directory in directories {
            let descriptors = Pool::new(directories.len());
            let budgets = Arc::new(Self { descriptors, cached_bytes: cached_bytes.clone() });
            by_directory.insert(directory.clone(), Arc::downgrade(&budgets));
            divided.push(budgets);
        }
        divided
    }

    /// The budgets of the log in `folder`. A directory that no broker has opened counts as the only one.
    pub(in crate::log) fn of_log(folder: &Path) -> Arc<Self> {
        let directory = folder.parent().unwrap_or(folder);
        let mut by_directory = BY_DIRECTORY.lock();
        if let Some(budgets) = by_directory.get(directory).and_then(Weak::upgrade) {
            return budgets;
        }
        by_directory.retain(|_, budgets| budgets.strong_count() > 0);
        let budgets = Arc::new(Self { descriptors: Pool::new(1), cached_bytes: CachedBytes::default() });
        by_directory.insert(directory.to_owned(), Arc::downgrade(&budgets));
        budgets
    }

    /// Frees the space of deleted segments that readers have kept for `delay`.
    pub(crate) fn close_unlinked_files(&self, delay: Duration) {
        self.descriptors.close_unlinked(delay);
    }

    /// How many of its newest segments each log may pin open, given each log's segment count.
    pub(crate) fn retained_per_log(&self, segment_counts: Vec<usize>) -> usize {
        self.descriptors.retained_per_log(segment_counts)
    }
}
