//! Open files and directories.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use foldhash::HashMap;
use parking_lot::RwLock;
use rustix::io::Errno;

use super::{Inode, Result};

/// The number of an open file or directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct HandleId(pub u64);

/// What a write must make durable before it returns, as determined by the file's open flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Synchronous {
    Nothing,
    /// Opened with `O_DSYNC`.
    Data,
    /// Opened with `O_SYNC`.
    Everything,
}

/// An open file or directory.
#[derive(Debug)]
pub(super) struct Handle {
    pub(super) inode: Arc<Inode>,
    pub(super) file: OwnedFd,
    pub(super) synchronous: Synchronous,
}

#[derive(Debug, Default)]
pub(super) struct Handles {
    open: RwLock<HashMap<HandleId, Arc<Handle>>>,
    last: AtomicU64,
}

impl Handles {
    pub(super) fn insert(&self, handle: Handle) -> HandleId {
        let id = HandleId(self.last.fetch_add(1, Ordering::Relaxed) + 1);
        self.open.write().insert(id, Arc::new(handle));
        id
    }

    /// Looks up an open handle. Fails with `EIO` if it is unknown, which happens only after a simulated crash has
    /// invalidated it.
    pub(super) fn get(&self, id: HandleId) -> Result<Arc<Handle>> {
        self.open.read().get(&id).cloned().ok_or(Errno::IO)
    }

    pub(super) fn remove(&self, id: HandleId) -> Option<Arc<Handle>> {
        self.open.write().remove(&id)
    }

    pub(super) fn clear(&self) {
        self.open.write().clear();
    }

    pub(super) fn len(&self) -> usize {
        self.open.read().len()
    }
}
