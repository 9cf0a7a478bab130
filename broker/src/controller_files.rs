//! Restores the quorum's files and their `meta.properties` if they are deleted or moved under a running controller.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metadata::quorum::Folder;
use metadata::quorum::migration::lock_out_kafka;
use parking_lot::Mutex;
use storage::{DirectoryHandle, Displacement, MetaProperties};

/// What to do about a metadata directory that was moved away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfMoved {
    /// Leave its name free, or `mv` would put it back inside the new directory.
    Wait,
    /// Link its files into a new directory.
    Link,
}

#[derive(Debug)]
pub(crate) struct ControllerFiles {
    /// The quorum's directory, inside the metadata directory.
    pub(crate) path: PathBuf,
    folder: Folder,
    /// The metadata directory and the quorum's. Each can be a mount or a link.
    handles: Mutex<[Option<DirectoryHandle>; 2]>,
    /// `None` in a log directory, where the broker restores `meta.properties` and the lock file.
    identity: Option<MetaProperties>,
}

impl ControllerFiles {
    pub(crate) fn new(folder: Folder, identity: Option<MetaProperties>) -> Arc<Self> {
        let path = folder.directory().to_owned();
        let handles = Mutex::new([parent(&path), &path].map(|path| DirectoryHandle::open(path).ok()));
        Arc::new(Self { path, folder, handles, identity })
    }

    /// Gives up the lock of the metadata directory.
    pub(crate) fn close(&self) {
        self.folder.close();
    }

    /// Returns whether a file was missing.
    pub(crate) async fn restore(self: &Arc<Self>, if_moved: IfMoved) -> io::Result<bool> {
        let files = Arc::clone(self);
        tokio::task::spawn_blocking(move || files.restore_blocking(if_moved)).await?
    }

    pub(crate) fn restore_blocking(&self, if_moved: IfMoved) -> io::Result<bool> {
        let lock = self.folder.lock()?;
        let directory = parent(&self.path);
        let mut handles = self.handles.lock();
        let [metadata_dir, quorum_dir] = &mut *handles;
        restore_directory(directory, metadata_dir.as_mut(), if_moved)?;
        self.folder.renew_lock()?;
        restore_directory(&self.path, quorum_dir.as_mut(), IfMoved::Link)?;

        let mut restored = self.folder.restore()?;
        if let Some(identity) = &self.identity
            && matches!(MetaProperties::read(directory), Ok(None))
        {
            // An unmount since the first check also makes the file seem missing.
            restore_directory(directory, metadata_dir.as_mut(), if_moved)?;
            identity.write(directory).map_err(io::Error::other)?;
            restored.push(directory.join("meta.properties"));
        }
        // The directory itself is locked meanwhile, so a missing lock file is no reason to keep the controller running.
        if self.identity.is_some()
            && let Err(error) = lock.create_file()
        {
            tracing::debug!(%error, "cannot restore the lock file of the metadata directory");
        }
        if restored.is_empty() {
            return Ok(false);
        }
        tracing::warn!(?restored, "rewrote quorum files that were deleted or moved; put no older copy back");
        lock_out_kafka(&self.path)?;
        Ok(true)
    }
}

fn restore_directory(path: &Path, handle: Option<&mut DirectoryHandle>, if_moved: IfMoved) -> io::Result<()> {
    let Some(handle) = handle else { return Ok(()) };
    let refused = |reason| Err(io::Error::other(format!("{} {reason}", path.display())));
    // A deleted directory cannot be examined on every filesystem. Its files must be restored all the same.
    match handle.displacement().unwrap_or_default() {
        None => {}
        Some(Displacement::Unmounted) => {
            return refused("is on another filesystem than before: mount it again");
        }
        Some(Displacement::Moved) if if_moved == IfMoved::Wait => return refused("was moved: move it back"),
        Some(_) => match handle.recreate() {
            Ok(recreated) => *handle = recreated,
            // Restoring the files tries again, and can make room on a full disk.
            Err(error) => tracing::debug!(%error, "cannot recreate a directory of the quorum's files"),
        },
    }
    Ok(())
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}
