//! Detects when a log directory, its lock file, its `meta.properties` or its ballast file is deleted or replaced
//! while the broker runs, and restores them.

use std::path::{Path, PathBuf};

use super::locks::{LockFailure, create_lock_file};
use super::{DirectoryHandle, Displacement, LogDirectory, MetaProperties, State};
use crate::FileError;

/// Why a directory's files cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The directory's filesystem was unmounted, so writes to its path would go to another disk.
    #[error("{} is on another filesystem than before: mount the right one again", .0.display())]
    OtherFilesystem(PathBuf),
    /// The directory is offline, because its disk failed at start-up or later.
    #[error("the directory is offline, and its files are not open any more")]
    Offline,
    /// Another process has locked the directory.
    #[error("another process uses {} now: stop it first", .0.display())]
    InUse(PathBuf),
    /// A file cannot be written.
    #[error(transparent)]
    File(#[from] FileError),
}

impl From<LockFailure> for RestoreError {
    fn from(failure: LockFailure) -> Self {
        match failure {
            LockFailure::InUse(error) => Self::InUse(error.0),
            LockFailure::File(error) => Self::File(error),
        }
    }
}

/// The state needed to detect that a log directory was replaced, and to recreate its `meta.properties`.
#[derive(Debug, Default)]
pub(super) struct MetadataFiles {
    dir: Option<DirectoryHandle>,
    identity: Option<MetaProperties>,
}

impl MetadataFiles {
    pub(super) fn of(directory: &Path) -> Self {
        let identity = MetaProperties::read(directory).ok().flatten();
        Self { dir: DirectoryHandle::open(directory).ok(), identity }
    }
}

impl LogDirectory {
    /// Checks whether the configured path still refers to the directory that was opened. Returns `None` if it does,
    /// and otherwise a description of what changed.
    pub(crate) fn displacement(&self) -> Result<Option<String>, FileError> {
        let mut metadata_files = self.metadata_files.lock();
        let Some(dir) = &mut metadata_files.dir else { return Ok(None) };
        Ok(dir.displacement()?.map(|displacement| displacement.to_string()))
    }

    /// Recreates the directory at its path.
    pub(crate) fn restore_dir(&self) -> Result<(), RestoreError> {
        let mut metadata_files = self.metadata_files.lock();
        let old = metadata_files.dir.as_mut().ok_or(RestoreError::Offline)?;
        let dir = match old.displacement()? {
            None => return Ok(()),
            Some(Displacement::Unmounted) => return Err(RestoreError::OtherFilesystem(self.path.clone())),
            Some(_) => old.recreate()?,
        };
        if let Some(lock) = &*self.lock.lock() {
            lock.renew().map_err(LockFailure::from)?;
        }
        // If another directory has taken this one's place, its `meta.properties` may hold different ids, which would
        // make the next start-up fail. Rename that file so that the correct one can be written.
        if MetaProperties::read(&self.path).ok().flatten() != metadata_files.identity {
            MetaProperties::put_aside(&self.path)?;
        }
        metadata_files.dir = Some(dir);
        Ok(())
    }

    /// Recreates the directory's missing metadata files, and returns their names.
    pub(crate) fn repair_files(&self) -> Result<Vec<&'static str>, RestoreError> {
        let mut repaired = Vec::new();
        if let Some(lock) = &*self.lock.lock()
            && create_lock_file(lock)?
        {
            repaired.push(directory_lock::FILE);
        }

        let mut metadata_files = self.metadata_files.lock();
        let MetadataFiles { dir, identity } = &mut *metadata_files;
        if let Some(identity) = identity
            && !MetaProperties::exists(&self.path)?
        {
            // An unmount since the caller's check also makes the file seem missing.
            if let Some(dir) = dir
                && dir.displacement()? == Some(Displacement::Unmounted)
            {
                return Err(RestoreError::OtherFilesystem(self.path.clone()));
            }
            identity.write(&self.path)?;
            repaired.push("meta.properties");
        }
        drop(metadata_files);

        // Hold the state lock, so that a ballast that is being released for a full disk is not mistaken for a
        // deleted one.
        let _changing = self.changing();
        if self.state() == State::Online && self.ballast.is_missing()? {
            // Ignore a failure: if the ballast does not fit, the next write detects that the disk is full.
            repaired.extend(self.ballast.hold(self.ballast.size_bytes()).is_ok().then_some("the ballast"));
        }
        Ok(repaired)
    }
}
