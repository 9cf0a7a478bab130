//! The storage for a quorum member's files: a directory in production, or memory in a simulation.

mod named_file;

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use parking_lot::Mutex;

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

/// A [`Disk`] backed by an existing directory.
#[derive(Clone, Debug, Default)]
pub struct Folder {
    path: PathBuf,
    files: Arc<Mutex<Vec<Weak<NamedFile>>>>,
}

impl Folder {
    /// The directory at `path`.
    #[must_use]
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), files: Arc::default() }
    }

    /// Creates the directory if needed, and syncs its parent so that it survives a power loss.
    ///
    /// # Errors
    /// When it cannot be created, or its parent cannot be synced.
    pub fn create(path: PathBuf) -> io::Result<Self> {
        std::fs::create_dir_all(&path)?;
        path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())?;
        Ok(Self::new(path))
    }

    /// Recreates any open quorum file that was deleted, moved or replaced on disk, from its file descriptor, and
    /// returns the restored paths. Writes to an unlinked file still succeed, so without this a restart would lose
    /// votes and log entries that other voters rely on.
    ///
    /// # Errors
    /// When a file cannot be written, or its filesystem is unmounted.
    pub fn restore(&self) -> io::Result<Vec<PathBuf>> {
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
        let path = self.path.join(name);
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(&path)?;
        // Sync the directory, so that a newly created file survives a crash.
        File::open(&self.path)?.sync_all()?;
        let file = Arc::new(NamedFile::new(path, file));
        self.files.lock().push(Arc::downgrade(&file));
        Ok(Box::new(file))
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        match std::fs::read(self.path(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read,
        }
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
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn a_deleted_or_replaced_open_file_is_restored() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("quorum");
        std::fs::create_dir(&path).unwrap();
        let directory = Folder::new(&path);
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
            let [data, quorum, path] =
                ["data", "data/quorum", "data/quorum/log"].map(|it| root.path().join(it));
            let directory = Folder::create(quorum.clone()).unwrap();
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
