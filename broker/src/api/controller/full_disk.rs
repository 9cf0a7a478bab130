//! Keeps the quorum's files writable on a full copy-on-write filesystem, where even an overwrite needs space.
//!
//! On Btrfs, copy-on-write is disabled for new files. If an overwrite fails for lack of space, the controller first
//! frees the log directories' ballast (space reserved for a full disk), and then shrinks its own small reserve file.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use metadata::quorum::{Disk, DiskFile, Folder, capacity_bytes};
use parking_lot::Mutex;
use rand::{Rng as _, SeedableRng as _};
use rustix::fs::{FsWord, IFlags, ioctl_getflags, ioctl_setflags};
use storage::{DiskCall, Latency};

use super::capacity::{AMPLE_BYTES, free_bytes, free_bytes_around};

/// The name of a file in the quorum's directory that reserves disk space for overwrites.
pub(crate) const RESERVE_FILE: &str = "reserve";
/// The reserve file shrinks in steps of this size, so that another program cannot take all of its space at once.
const STEP_BYTES: u64 = 256 << 10;
/// The extra size of the reserve file, beyond the space needed to rewrite the largest log at start-up.
const SPARE_BYTES: u64 = 1 << 20;

/// The `statfs` magic numbers of filesystems that overwrite in place: ext4, XFS and tmpfs.
const OVERWRITES_IN_PLACE: [FsWord; 3] = [0xEF53, 0x5846_5342, 0x0102_1994];
const BTRFS_SUPER_MAGIC: FsWord = 0x9123_683E;

/// The free space that the quorum's files leave when they grow ahead of their need.
const MARGIN_BYTES: u64 = 1 << 20;

/// The log directories of a node that is also a broker. They may share a filesystem with the quorum.
pub(crate) trait LogDirectories: Send + Sync {
    /// Releases the ballast on the filesystem of `path`, and logs `cause`. Returns whether there was any.
    fn release_ballast(&self, path: &Path, cause: &str) -> bool;
    /// How much of the free space at `path` the log directories need.
    fn needed_bytes_at(&self, path: &Path) -> u64;
}

/// The quorum's directory, wrapped so that reserved space is released when a write fails on a full disk.
#[derive(Clone)]
pub(super) struct ReclaimingDisk {
    folder: Folder,
    directory: PathBuf,
    log_directories: Option<Arc<dyn LogDirectories>>,
    pub(super) latency: Arc<Latency>,
    /// Serializes resizing of the reserve file.
    resizing: Arc<Mutex<()>>,
}

impl ReclaimingDisk {
    pub(super) fn new(
        folder: Folder,
        directory: &Path,
        log_directories: Option<Arc<dyn LogDirectories>>,
    ) -> Self {
        if filesystem_type(directory) == Some(BTRFS_SUPER_MAGIC)
            && let Err(error) = overwrite_in_place(directory)
        {
            tracing::debug!(%error, "cannot turn off copy-on-write for the quorum's files");
        }
        Self {
            folder,
            directory: directory.to_owned(),
            log_directories,
            latency: Arc::default(),
            resizing: Arc::default(),
        }
    }

    /// Extends the reserve file to its full size, if the filesystem may be copy-on-write and has ample space. Does
    /// blocking I/O.
    pub(super) fn fill_reserve(&self) {
        if filesystem_type(&self.directory).is_none_or(|kind| OVERWRITES_IN_PLACE.contains(&kind)) {
            return;
        }
        let size_bytes = (SPARE_BYTES + capacity_bytes(&self.directory) / 4).next_multiple_of(STEP_BYTES);
        let path = self.directory.join(RESERVE_FILE);
        let held_bytes = path.metadata().map_or(0, |file| file.len());
        if held_bytes < size_bytes && free_bytes(&self.directory) >= AMPLE_BYTES + size_bytes {
            let _resizing = self.resizing.lock();
            if let Err(error) = extend(&path, size_bytes) {
                tracing::debug!(%error, "cannot write the quorum's reserve");
            }
        }
    }

    /// The space by which the quorum's files may grow before they have to. Does blocking I/O.
    fn spare_bytes(&self) -> u64 {
        let needed_bytes =
            self.log_directories.as_ref().map_or(0, |logs| logs.needed_bytes_at(&self.directory));
        free_bytes_around(&self.directory).saturating_sub(needed_bytes.max(MARGIN_BYTES))
    }

    /// Frees some space after a write to `file` has failed. False if there is none left to free.
    fn reclaim(&self, file: &Path, error: &io::Error) -> bool {
        let cause = format!("cannot overwrite {}: {error}", file.display());
        self.log_directories.as_ref().is_some_and(|logs| logs.release_ballast(&self.directory, &cause))
            || self.shrink_reserve().unwrap_or(false)
    }

    fn shrink_reserve(&self) -> io::Result<bool> {
        let _resizing = self.resizing.lock();
        let file = OpenOptions::new().write(true).open(self.directory.join(RESERVE_FILE))?;
        let held_bytes = file.metadata()?.len();
        if held_bytes == 0 {
            return Ok(false);
        }
        file.set_len((held_bytes - 1) / STEP_BYTES * STEP_BYTES)?;
        file.sync_all()?;
        Ok(true)
    }
}

fn filesystem_type(path: &Path) -> Option<FsWord> {
    rustix::fs::statfs(path).ok().map(|stat| stat.f_type)
}

/// Disables copy-on-write on the directory, so that new files inherit the flag. The flag cannot be set on a
/// non-empty file.
fn overwrite_in_place(directory: &Path) -> io::Result<()> {
    let directory = File::open(directory)?;
    let flags = ioctl_getflags(&directory)?;
    if !flags.contains(IFlags::NOCOW) {
        ioctl_setflags(&directory, flags | IFlags::NOCOW)?;
    }
    Ok(())
}

/// Extends the reserve file with random bytes, which no filesystem can compress. Each chunk is synced to give it
/// its own extent, because Btrfs frees only whole extents.
fn extend(path: &Path, size_bytes: u64) -> io::Result<()> {
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    let mut random = rand::rngs::SmallRng::from_rng(&mut rand::rng());
    let mut step = vec![0; STEP_BYTES as usize];
    let from = file.metadata()?.len() / STEP_BYTES * STEP_BYTES;
    for position in (from..size_bytes).step_by(step.len()) {
        random.fill_bytes(&mut step);
        file.write_all_at(&step, position)?;
        file.sync_data()?;
    }
    Ok(())
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

impl Disk for ReclaimingDisk {
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.folder.open(name)?;
        Ok(Box::new(ReclaimingFile { file, path: self.path(name), disk: self.clone() }))
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.folder.read(name)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path(name)
    }

    fn back_up(&self) -> io::Result<Option<PathBuf>> {
        self.folder.back_up()
    }
}

struct ReclaimingFile {
    file: Box<dyn DiskFile>,
    path: PathBuf,
    disk: ReclaimingDisk,
}

impl DiskFile for ReclaimingFile {
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<()> {
        self.file.read_at(bytes, at)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        // On a full disk, release reserved space and retry only if the write overwrites existing bytes. A write that
        // extends the file could use up the whole reserve, and the quorum can keep running without growing its files.
        let is_overwrite = || self.length().is_ok_and(|length| at + bytes.len() as u64 <= length);
        loop {
            match self.disk.latency.measure(DiskCall::Write, bytes.len(), || self.file.write_at(bytes, at)) {
                Err(error) if is_full(&error) && is_overwrite() && self.disk.reclaim(&self.path, &error) => {}
                result => return result,
            }
        }
    }

    fn spare_bytes(&self) -> u64 {
        self.disk.spare_bytes()
    }

    /// Syncs the file. If the disk is full, this releases reserved space but still returns the error, because a
    /// failed sync cannot safely be retried. The error takes the controller out of the quorum, and the released space
    /// lets it rewrite its state when it rejoins.
    fn sync(&self) -> io::Result<()> {
        self.disk.latency.measure(DiskCall::Sync, 0, || self.file.sync()).inspect_err(|error| {
            if is_full(error) {
                self.disk.reclaim(&self.path, error);
            }
        })
    }
}
