//! The temporary directory of a run, and the clean-up after runs that were killed.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};

const PREFIX: &str = "plimsoll-run-";

/// A directory for one run, locked during the run and removed at its end.
#[derive(Debug)]
pub struct RunFolder {
    path: PathBuf,
    _lock: File,
}

impl RunFolder {
    /// Creates a run directory in the system's temporary directory, after removing any left by killed runs.
    ///
    /// # Errors
    /// When no directory can be made or locked.
    pub fn create() -> io::Result<Self> {
        Self::create_in(&std::env::temp_dir())
    }

    /// Like [`Self::create`], in `parent`.
    pub(crate) fn create_in(parent: &Path) -> io::Result<Self> {
        clean(parent);
        loop {
            let path = parent.join(format!("{PREFIX}{:08x}", rand::random::<u32>()));
            fs::create_dir(&path)?;
            // Retry if another run's clean-up removes the directory before it is locked.
            match File::open(&path) {
                Ok(lock) => {
                    lock.lock()?;
                    if path.exists() {
                        return Ok(Self { path, _lock: lock });
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// The path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for RunFolder {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

/// Removes the directories left behind by killed runs. A live run holds a lock on its directory, so only unlocked
/// directories are removed.
fn clean(parent: &Path) {
    let Ok(entries) = fs::read_dir(parent) else { return };
    for entry in entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
        let path = entry.path();
        let Ok(lock) = File::open(&path) else { continue };
        match lock.try_lock() {
            Ok(()) => remove(&path),
            Err(TryLockError::WouldBlock | TryLockError::Error(_)) => {}
        }
    }
}

fn remove(path: &Path) {
    for mount in mounts_below(path) {
        if let Err(error) = detach(&mount) {
            tracing::warn!(mount = %mount.display(), %error, "cannot unmount");
        }
    }
    if let Err(error) = fs::remove_dir_all(path) {
        tracing::warn!(directory = %path.display(), %error, "cannot remove what a run left");
    }
}

/// Unmounts a filesystem, even one that is in use.
pub(super) fn detach(mount: &Path) -> io::Result<()> {
    match unmount(mount, UnmountFlags::DETACH) {
        // Fall back to `fusermount3`, because only root may unmount directly.
        Err(Errno::PERM) => Command::new("fusermount3").args(["-uqz", "--"]).arg(mount).status().map(drop),
        result => result.map_err(io::Error::from),
    }
}

/// The mounts below `directory`, the innermost first.
fn mounts_below(directory: &Path) -> Vec<PathBuf> {
    let table = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let mut mounts: Vec<PathBuf> = table
        .lines()
        .filter_map(|line| line.split(' ').nth(4))
        .map(PathBuf::from)
        .filter(|mount| mount.starts_with(directory))
        .collect();
    mounts.reverse();
    mounts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_directories_of_dead_runs_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let dead = parent.path().join("plimsoll-run-dead");
        let live = parent.path().join("plimsoll-run-living");
        fs::create_dir_all(dead.join("node-1")).unwrap();
        fs::create_dir(&live).unwrap();
        let lock = File::open(&live).unwrap();
        lock.lock().unwrap();
        clean(parent.path());
        assert!(!dead.exists());
        assert!(live.exists());
        drop(lock);
        clean(parent.path());
        assert!(!live.exists());
    }
}
