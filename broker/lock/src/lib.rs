//! The lock that keeps a second process out of a log directory or a metadata directory. The log manager and the
//! quorum cannot open their files without one.
//!
//! It has two parts:
//!
//! - A `flock` on the directory itself. It needs no space and changes nothing, and deleting a file does not end it.
//! - A record lock on the file `.lock`. Apache Kafka takes only this one, and NFS shows only this one to other hosts.
//!
//! ```
//! use directory_lock::{DirectoryLock, LockError};
//!
//! let directory = tempfile::tempdir()?;
//! let lock = DirectoryLock::acquire(directory.path())?;
//! assert!(matches!(DirectoryLock::acquire(directory.path()), Err(LockError::InUse(_))));
//! lock.create_file()?; // keeps Apache Kafka out too
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[cfg(test)]
mod tests;

use std::fs::{File, Metadata, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use parking_lot::Mutex;

/// The name of the lock file.
pub const FILE: &str = ".lock";

/// Why a directory is not locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock.
    #[error(transparent)]
    InUse(#[from] InUse),
    /// The directory or its lock file cannot be opened or locked.
    #[error("cannot lock {}: {source}", path.display())]
    Failed {
        /// The directory or its lock file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

/// A directory that another process has locked.
#[derive(Debug, thiserror::Error)]
#[error("{} is in use by another process: stop it first", .0.display())]
pub struct InUse(pub PathBuf);

impl LockError {
    /// Whether the directory does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Failed { source, .. } if source.kind() == ErrorKind::NotFound)
    }

    fn failed(path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Failed { path: path.to_owned(), source }
    }
}

/// The exclusive lock of a directory. It is held until the last clone is dropped.
#[derive(Clone, Debug)]
pub struct DirectoryLock {
    path: PathBuf,
    held: Arc<Mutex<Held>>,
}

#[derive(Debug)]
struct Held {
    directory: LockedDirectory,
    /// `None` until there is a lock file.
    file: Option<LockedFile>,
}

impl DirectoryLock {
    /// Locks a directory, and its lock file if it has one. This changes nothing on disk.
    ///
    /// # Errors
    /// When another process holds the lock, or the directory is missing or cannot be opened.
    pub fn acquire(path: &Path) -> Result<Self, LockError> {
        let held = Held { directory: LockedDirectory::open(path)?, file: LockedFile::open_existing(path)? };
        Ok(Self { path: path.to_owned(), held: Arc::new(Mutex::new(held)) })
    }

    /// The directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The same lock under the name `path`, if that leads to the locked directory, for example through a symbolic link.
    #[must_use]
    pub fn at(&self, path: &Path) -> Option<Self> {
        let own = self.held.lock().directory.identity;
        let is_same = path == self.path || identity_at(path).is_ok_and(|found| found == Some(own));
        is_same.then(|| Self { path: path.to_owned(), held: Arc::clone(&self.held) })
    }

    /// Locks the directory and the lock file that have taken the place of the locked ones, if any have. This changes
    /// nothing on disk.
    ///
    /// # Errors
    /// As [`Self::acquire`].
    pub fn renew(&self) -> Result<(), LockError> {
        let mut held = self.held.lock();
        if identity_at(&self.path)? != Some(held.directory.identity) {
            held.directory = LockedDirectory::open(&self.path)?;
        }
        if identity_at(&self.path.join(FILE))? != held.file.as_ref().map(|file| file.identity)
            && let Some(file) = LockedFile::open_existing(&self.path)?
        {
            held.file = Some(file);
        }
        Ok(())
    }

    /// [Renews](Self::renew) the lock, and creates and locks the lock file if there is none. Returns whether it did.
    ///
    /// # Errors
    /// As [`Self::acquire`], and when the file cannot be created.
    pub fn create_file(&self) -> Result<bool, LockError> {
        self.renew()?;
        let mut held = self.held.lock();
        let found = identity_at(&self.path.join(FILE))?;
        if held.file.as_ref().is_some_and(|file| Some(file.identity) == found) {
            return Ok(false);
        }
        held.file = Some(LockedFile::open(&self.path, true)?);
        Ok(true)
    }

    /// Like [`Self::create_file`], but a full filesystem is no error as long as the directory itself is locked.
    ///
    /// # Errors
    /// As [`Self::create_file`].
    pub fn create_file_unless_full(&self) -> Result<(), LockError> {
        match self.create_file() {
            Err(LockError::Failed { source, .. })
                if matches!(source.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
                    && self.held.lock().directory.is_locked =>
            {
                Ok(())
            }
            created => created.map(drop),
        }
    }

    /// The device and inode of the lock file, which distinguish the directory from a copy of it.
    #[must_use]
    pub fn file_identity(&self) -> Option<(u64, u64)> {
        self.held.lock().file.as_ref().map(|file| file.identity)
    }
}

/// A device and an inode number.
type Identity = (u64, u64);

fn identity(metadata: &Metadata) -> Identity {
    (metadata.dev(), metadata.ino())
}

fn identity_at(path: &Path) -> Result<Option<Identity>, LockError> {
    match path.metadata() {
        Ok(metadata) => Ok(Some(identity(&metadata))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LockError::failed(path)(error)),
    }
}

#[derive(Debug)]
struct LockedDirectory {
    file: File,
    identity: Identity,
    /// False on a filesystem that cannot lock a directory. There the lock file alone keeps others out.
    is_locked: bool,
}

impl LockedDirectory {
    fn open(path: &Path) -> Result<Self, LockError> {
        let opened = File::options().read(true).custom_flags(libc::O_DIRECTORY).open(path);
        let file = opened.map_err(LockError::failed(path))?;
        let identity = identity(&file.metadata().map_err(LockError::failed(path))?);
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => Err(InUse(path.to_owned()).into()),
            locked => Ok(Self { file, identity, is_locked: locked.is_ok() }),
        }
    }
}

impl Drop for LockedDirectory {
    fn drop(&mut self) {
        // Closing alone leaves the lock with a child process that has yet to call `exec`. It covers an error here.
        let _ = self.file.unlock();
    }
}

#[derive(Debug)]
struct LockedFile {
    file: File,
    identity: Identity,
}

impl LockedFile {
    fn open_existing(directory: &Path) -> Result<Option<Self>, LockError> {
        match Self::open(directory, false) {
            Err(error) if error.is_not_found() => Ok(None),
            opened => opened.map(Some),
        }
    }

    fn open(directory: &Path, creates: bool) -> Result<Self, LockError> {
        let path = directory.join(FILE);
        let opened = File::options().write(true).create(creates).truncate(false).mode(0o644).open(&path);
        let file = opened.map_err(LockError::failed(&path))?;
        let identity = identity(&file.metadata().map_err(LockError::failed(&path))?);
        // Take an open file description (OFD) lock. It conflicts with the POSIX record lock that Apache Kafka takes
        // through `FileChannel.lock`, and also with other lockers in this process. Do not add a `flock` on this file:
        // NFS maps that to a record lock, which would conflict with the OFD lock.
        match set_lock(&file, libc::F_WRLCK) {
            Ok(()) => Ok(Self { file, identity }),
            Err(Errno::EACCES | Errno::EAGAIN) => Err(InUse(directory.to_owned()).into()),
            Err(errno) => Err(LockError::failed(&path)(errno.into())),
        }
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        // As for the directory, closing covers an error here.
        let _ = set_lock(&self.file, libc::F_UNLCK);
    }
}

fn set_lock(file: &File, kind: libc::c_int) -> Result<(), Errno> {
    let whole_file =
        libc::flock { l_type: kind as _, l_whence: libc::SEEK_SET as _, l_start: 0, l_len: 0, l_pid: 0 };
    fcntl(file, FcntlArg::F_OFD_SETLK(&whole_file)).map(drop)
}
