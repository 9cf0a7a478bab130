//! The lock that keeps other brokers out of a log directory.

use std::os::fd::OwnedFd;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use rustix::fs::{Mode, OFlags};

use crate::FileError;
use crate::log::{Identity, io};

const FILE: &str = ".lock";

/// An exclusive lock on a log directory's `.lock` file, held for as long as the directory is in use.
#[derive(Debug)]
pub struct DirectoryLock {
    file: OwnedFd,
}

impl DirectoryLock {
    /// Locks a directory. Returns `None` if another process holds the lock.
    ///
    /// # Errors
    /// When the lock file cannot be opened.
    pub fn acquire(directory: &Path) -> Result<Option<Self>, FileError> {
        let path = directory.join(FILE);
        #[expect(clippy::disallowed_methods, reason = "a directory cannot be used without this empty file")]
        let file = rustix::fs::open(
            &path,
            OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC,
            Mode::from_raw_mode(0o644),
        )
        .map_err(|errno| io::classified(FileError::needing("open", &path, 1)(errno.into())))?;
        // Take an open file description (OFD) lock. It conflicts with the POSIX record lock that Apache Kafka takes
        // through `FileChannel.lock`, and also with other lockers in this process. Do not add a `flock`: NFS maps
        // that to a record lock, which would conflict with the OFD lock.
        match set_lock(&file, libc::F_WRLCK) {
            Ok(()) => Ok(Some(Self { file })),
            Err(Errno::EACCES | Errno::EAGAIN) => Ok(None),
            Err(errno) => Err(FileError::of("lock", &path)(errno.into())),
        }
    }

    /// The device and inode of the locked file.
    pub(super) fn identity(&self, directory: &Path) -> Option<Identity> {
        Identity::of(&self.file, &directory.join(FILE)).ok()
    }

    /// Whether the lock file's path still refers to the locked file.
    pub(super) fn is_in_place(&self, directory: &Path) -> Result<bool, FileError> {
        let path = directory.join(FILE);
        Ok(Identity::named(&path)? == Some(Identity::of(&self.file, &path)?))
    }
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing alone leaves the lock with a child process that has yet to call `exec`. It covers an error here.
        let _ = set_lock(&self.file, libc::F_UNLCK);
    }
}

fn set_lock(file: &OwnedFd, kind: libc::c_int) -> Result<(), Errno> {
    let whole_file =
        libc::flock { l_type: kind as _, l_whence: libc::SEEK_SET as _, l_start: 0, l_len: 0, l_pid: 0 };
    fcntl(file, FcntlArg::F_OFD_SETLK(&whole_file)).map(drop)
}

#[cfg(test)]
mod tests {
    use rustix::fs::{FlockOperation, fcntl_lock};

    use super::*;

    #[test]
    fn an_inherited_descriptor_does_not_keep_it() {
        let directory = tempfile::tempdir().unwrap();
        let held = DirectoryLock::acquire(directory.path()).unwrap().unwrap();
        let _inherited = held.file.try_clone().unwrap();
        drop(held);
        assert!(DirectoryLock::acquire(directory.path()).unwrap().is_some());
    }

    #[test]
    fn it_excludes_another_holder_and_kafkas_record_lock_but_takes_no_flock() {
        let directory = tempfile::tempdir().unwrap();
        let held = DirectoryLock::acquire(directory.path()).unwrap().unwrap();
        assert!(DirectoryLock::acquire(directory.path()).unwrap().is_none());

        let file = std::fs::File::options().write(true).open(directory.path().join(FILE)).unwrap();
        fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).unwrap_err();
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive).unwrap();

        drop(held);
        fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).unwrap();
        assert!(DirectoryLock::acquire(directory.path()).unwrap().is_none());
    }
}
