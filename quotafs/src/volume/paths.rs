//! Caches the paths of inodes, which fault rules need on every call.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use foldhash::HashMap;
use parking_lot::RwLock;

use super::{InodeId, Result};

/// A cache of resolved paths, valid until the next rename.
#[derive(Debug, Default)]
pub(super) struct Paths {
    known: RwLock<HashMap<InodeId, Arc<Path>>>,
    renames: AtomicU64,
}

impl Paths {
    pub(super) fn get(&self, id: InodeId, find: impl FnOnce() -> Result<PathBuf>) -> Result<Arc<Path>> {
        if let Some(path) = self.known.read().get(&id) {
            return Ok(path.clone());
        }
        let renames = self.renames.load(Ordering::Acquire);
        let path: Arc<Path> = find()?.into();
        let mut known = self.known.write();
        if renames == self.renames.load(Ordering::Acquire) {
            known.insert(id, path.clone());
        }
        Ok(path)
    }

    pub(super) fn renamed(&self) {
        let mut known = self.known.write();
        self.renames.fetch_add(1, Ordering::AcqRel);
        known.clear();
    }

    /// Drops an inode's cached path, for example because its number may be reused.
    pub(super) fn forget(&self, id: InodeId) {
        if !self.known.read().is_empty() {
            self.known.write().remove(&id);
        }
    }
}
