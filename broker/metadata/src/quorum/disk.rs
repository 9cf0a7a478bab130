//! The storage for a quorum member's files: a directory in production, or memory in a simulation.

mod named_file;
mod unreadable;

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use directory_lock::{DirectoryLock, LockError};
use parking_lot::Mutex;
use wire::ids::QUORUM_DIRECTORY;

use super::format::pair::Kind;
use named_file::NamedFile;

/// Opens a member's files.
pub trait Disk: Send + Sync + 'static {
    /// Opens or creates a file.
    ///
    /// # Errors
    /// On an I/O error.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Whether I/O can block, and so must run off the async runtime.
    fn is_slow(&self) -> bool {
        true
    }

    /// The whole content of a file; empty if the file is missing.
    ///
    /// # Errors
    /// When it cannot be read.
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let file = self.open(name)?;
        let mut bytes = vec![0; usize::try_from(file.length()?).map_err(io::Error::other)?];
        file.read_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// The path of a file, for messages.
    fn path(&self, name: &str) -> PathBuf {
        name.into()
    }

    /// Copies the member's files before a repair overwrites them, and returns the copy's location, if it made
    /// one.
    ///
    /// # Errors
    /// When the copy cannot be written.
    fn back_up(&self) -> io::Result<Option<PathBuf>> {
        Ok(None)
    }
}

/// Runs `work` on a blocking thread if `is_slow`. Otherwise it runs inline, which keeps simulations
/// deterministic. Fails if the thread panics.
pub(super) async fn unblock<T: Send + 'static>(
    is_slow: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    if is_slow { tokio::task::spawn_blocking(work).await } else { Ok(work()) }
}

/// An open file. Writes are durable only after a sync.
#[expect(clippy::missing_errors_doc, reason = "every error is the disk's")]
pub trait DiskFile: Send {
    /// Its length.
    fn length(&self) -> io::Result<u64>;
    /// Fills `bytes` from `at` on.
    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<()>;
    /// Writes all of `bytes` at `at`.
    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;
    /// Waits until everything written is on the disk, the file's length included.
    fn sync(&self) -> io::Result<()>;
    /// The space by which the quorum's files may grow before they have to.
    fn spare_bytes(&self) -> u64 {
        u64::MAX
    }
}

/// The quorum's directory, `__cluster_metadata-0`, in a locked metadata directory. Whatever writes the quorum's files
/// takes one of these.
#[derive(Clone, Debug)]
pub struct Folder {
    path: PathBuf,
    /// `None` once the folder is closed.
    lock: Arc<Mutex<Option<DirectoryLock>>>,
    files: Arc<Mutex<Vec<Weak<NamedFile>>>>,
}

impl Folder {
    /// The quorum's directory in the directory of `lock`. It may not exist yet.
    ///
    /// # Errors
    /// When the lock file cannot be created for another reason than a full disk, or another process has just done so.
    pub fn locked(lock: DirectoryLock) -> Result<Self, LockError> {
        lock.create_file_unless_full()?;
        let path = lock.path().join(QUORUM_DIRECTORY);
        Ok(Self { path, lock: Arc::new(Mutex::new(Some(lock))), files: Arc::default() })
    }

    /// The subdirectory at `path`, under the same lock.
    pub(super) fn within(&self, path: &Path) -> Self {
        assert!(path.starts_with(&self.path), "the lock does not cover {}", path.display());
        Self { path: path.to_owned(), lock: Arc::clone(&self.lock), files: Arc::default() }
    }

    /// The directory's path.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.path
    }

    /// Creates the directory if needed, and syncs its parent so that it survives a power loss.
    ///
    /// # Errors
    /// When it cannot be created, or its parent cannot be synced.
    pub fn create(&self) -> io::Result<()> {
        create_durably(&self.path)
    }

    /// The lock of the metadata directory.
    ///
    /// # Errors
    /// When the folder is closed.
    pub fn lock(&self) -> io::Result<DirectoryLock> {
        self.lock.lock().clone().ok_or_else(|| io::Error::other("the quorum's directory is closed"))
    }

    /// Moves the lock to a directory that has taken the place of the metadata directory.
    ///
    /// # Errors
    /// When another process has locked that directory. Any other failure, such as a missing directory, must not keep
    /// the files from being restored, and is ignored.
    pub fn renew_lock(&self) -> io::Result<()> {
        match self.lock()?.renew() {
            Err(LockError::InUse(error)) => Err(io::Error::other(error)),
            Ok(()) | Err(LockError::Failed { .. }) => Ok(()),
        }
    }

    /// Gives up the lock, for all clones. No file can be opened or restored afterwards.
    pub fn close(&self) {
        self.lock.lock().take();
    }

    /// Recreates any open quorum file that was deleted, moved or replaced on disk, from its file descriptor, and
    /// returns the restored paths. Writes to an unlinked file still succeed, so without this a restart would lose
    /// votes and log entries that other voters rely on.
    ///
    /// # Errors
    /// When a file cannot be written, or its filesystem is unmounted.
    pub fn restore(&self) -> io::Result<Vec<PathBuf>> {
        self.renew_lock()?;
        let files: Vec<_> = {
            let mut files = self.files.lock();
            files.retain(|file| file.strong_count() > 0);
            files.iter().filter_map(Weak::upgrade).collect()
        };
        let mut restored = Vec::new();
        let mut restore_all = || {
            for file in &files {
                if file.restore()? {
                    restored.push(file.path.clone());
                }
            }
            io::Result::Ok(())
        };
        let mut result = restore_all();
        if let Err(error) = &result
            && matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        {
            // The preallocated space makes room for the copies. If it cannot be freed, they may still fit.
            files.iter().for_each(|file| drop(file.make_sparse()));
            result = restore_all();
        }
        // Every later call tries again.
        if let Err(error) = files.iter().try_for_each(|file| file.preallocate())
            && !restored.is_empty()
        {
            tracing::warn!(%error, "the restored quorum files are not preallocated, so commits need free space");
        }
        result.map(|()| restored)
    }
}

impl Disk for Folder {
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let _lock = self.lock()?;
        let path = self.path.join(name);
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path)?;
        // Sync the directory, so that a newly created file survives a crash.
        File::open(&self.path)?.sync_all()?;
        let file = Arc::new(NamedFile::new(path, file));
        self.files.lock().push(Arc::downgrade(&file));
        Ok(Box::new(file))
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        ReadOnly(self.path.clone()).read(name)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    fn back_up(&self) -> io::Result<Option<PathBuf>> {
        let names: Vec<String> = Kind::all_files().filter(|name| self.path(name).exists()).collect();
        if names.is_empty() {
            return Ok(None);
        }
        let backup = create_backup_directory(&self.path, "damaged")?;
        let copied = names.iter().try_for_each(|name| write_sparse(&backup.join(name), &self.read(name)?));
        // Delete an incomplete backup: it would use up the last free space, and the original files still exist.
        copied.inspect_err(|_| drop(std::fs::remove_dir_all(&backup)))?;
        File::open(&backup)?.sync_all()?;
        Ok(Some(backup))
    }
}

/// A [`Disk`] for inspecting the files in a directory that is not locked.
pub(super) struct ReadOnly(pub(super) PathBuf);

impl Disk for ReadOnly {
    fn open(&self, _: &str) -> io::Result<Box<dyn DiskFile>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        match unreadable::read_around_bad_pages(&self.path(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

/// Creates a directory if needed, and syncs its parent so that it survives a power loss.
fn create_durably(path: &Path) -> io::Result<()> {
    std::fs::create_dir_all(path)?;
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

pub(super) fn timestamped(label: &str) -> String {
    let time = humantime::format_rfc3339_millis(SystemTime::now()).to_string().replace([':', '-'], "");
    format!("{label}-{time}")
}

/// Creates a new subdirectory, named after `label` and the time.
pub(super) fn create_backup_directory(parent: &Path, label: &str) -> io::Result<PathBuf> {
    let path = parent.join(timestamped(label));
    std::fs::create_dir(&path)?;
    File::open(parent)?.sync_all()?;
    Ok(path)
}

/// Writes `bytes` as a sparse file, with a hole in place of the trailing zeros.
fn write_sparse(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let file = File::create_new(path)?;
    file.write_all_at(bytes.get(..used).unwrap_or(bytes), 0)?;
    file.set_len(bytes.len() as u64)?;
    file.sync_all()
}

#[cfg(test)]
impl Folder {
    /// Locks `metadata_dir`, and creates the quorum's directory in it.
    pub(super) fn created_in(metadata_dir: &Path) -> Self {
        let folder = Self::locked(DirectoryLock::acquire(metadata_dir).unwrap()).unwrap();
        folder.create().unwrap();
        folder
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn a_deleted_or_replaced_open_file_is_restored() {
        let parent = tempfile::tempdir().unwrap();
        let directory = Folder::created_in(parent.path());
        let path = directory.directory().to_owned();
        let vote = directory.open("vote").unwrap();
        let log = directory.open("log").unwrap();
        vote.write_at(b"mine", 0).unwrap();
        log.write_at(b"entries", 0).unwrap();
        assert_eq!(directory.restore().unwrap(), [""; 0].map(PathBuf::from));
        std::fs::remove_dir_all(&path).unwrap();
        assert_eq!(directory.restore().unwrap(), ["vote", "log"].map(|name| path.join(name)));
        // A file that was replaced is restored too.
        std::fs::remove_file(path.join("vote")).unwrap();
        std::fs::write(path.join("vote"), "another").unwrap();
        assert_eq!(directory.restore().unwrap(), [path.join("vote")]);
        vote.write_at(b"M", 0).unwrap();
        vote.sync().unwrap();
        assert_eq!(std::fs::read(path.join("vote")).unwrap(), b"Mine");
        assert_eq!(std::fs::read(path.join("log")).unwrap(), b"entries");
    }

    #[test]
    fn no_order_of_moves_and_deletions_leaves_a_stale_file() {
        for seed in 0..50 {
            let mut random = StdRng::seed_from_u64(seed);
            let root = tempfile::tempdir().unwrap();
            let data = root.path().join("data");
            std::fs::create_dir(&data).unwrap();
            let directory = Folder::created_in(&data);
            let (quorum, path) = (directory.directory().to_owned(), directory.path("log"));
            let log = directory.open("log").unwrap();
            let remove =
                |it: &Path| std::fs::remove_file(it).or_else(|_| std::fs::remove_dir_all(it)).unwrap();
            for round in 0..6 {
                let target = [&data, &quorum, &path][random.random_range(0..3)];
                let (aside, is_moved) = (root.path().join("aside"), random.random_bool(0.7));
                if random.random_bool(0.3) {
                    // What a crash during a restore leaves. It may be there already.
                    let _ = std::fs::hard_link(&path, path.with_extension("mended"));
                }
                if is_moved {
                    std::fs::rename(target, &aside).unwrap()
                } else {
                    remove(target)
                }

                directory.restore().unwrap();
                log.write_at(&[round], round.into()).unwrap();

                if is_moved && random.random_bool(0.5) {
                    remove(target);
                    std::fs::rename(&aside, target).unwrap();
                } else if is_moved {
                    remove(&aside);
                }
                assert_eq!(std::fs::read(&path).unwrap(), Vec::from_iter(0..=round), "seed {seed}");
            }
        }
    }
}
