//! Confirms that the path of a store that is a directory still leads to the store. When its filesystem is
//! unmounted, the path leads to an empty directory that would take uploads.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use parking_lot::Mutex;

use super::Failure;

/// A directory's device and inode.
type Identity = (u64, u64);

#[derive(Debug)]
pub(super) struct Mount {
    configured: PathBuf,
    /// The cluster's directory within it.
    own: PathBuf,
    /// The directory in which the cluster's was last found.
    known: Mutex<Option<Identity>>,
    /// A directory that took the store's place during a write, which may have created the cluster's in it.
    rejected: Mutex<Option<Identity>>,
}

impl Mount {
    pub(super) fn new(configured: PathBuf, own: PathBuf) -> Self {
        Self { configured, own, known: Mutex::default(), rejected: Mutex::default() }
    }

    /// Called before each request. A write would create a missing directory, and a read would take its absence
    /// for lost objects. A store that is mounted again may have another identity, but has the cluster's directory.
    pub(super) async fn confirm(&self) -> Result<Identity, Failure> {
        let found = self.identity().await?;
        if *self.rejected.lock() == Some(found) {
            return Err(self.replaced());
        }
        let known = *self.known.lock();
        if known != Some(found) {
            if tokio::fs::try_exists(&self.own).await.map_err(unusable)? {
                *self.known.lock() = Some(found);
            } else if known.is_some() {
                return Err(self.replaced());
            }
        }
        Ok(found)
    }

    /// Called after a write that began in the directory `before`.
    pub(super) async fn confirm_unchanged(&self, before: Identity) -> Result<(), Failure> {
        let found = self.identity().await?;
        if found == before {
            return Ok(());
        }
        *self.rejected.lock() = Some(found);
        Err(self.replaced())
    }

    async fn identity(&self) -> Result<Identity, Failure> {
        let directory = tokio::fs::metadata(self.configured.join(".")).await.map_err(unusable)?;
        Ok((directory.dev(), directory.ino()))
    }

    fn replaced(&self) -> Failure {
        Failure::Other(format!(
            "{} is not the directory that held the store. Mount it again, or restart the broker to use this one",
            self.configured.display()
        ))
    }
}

fn unusable(error: io::Error) -> Failure {
    Failure::Other(format!("the directory cannot be used: {error}"))
}
