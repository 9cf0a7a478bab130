//! An open quorum file that can be put back at its path.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};
use rustix::fs::{AtFlags, CWD};

use super::{DiskFile, Folder};

/// Files are copied in chunks of this size.
static ZEROS: [u8; 32 << 10] = [0; _];

/// An open file and its path.
#[derive(Debug)]
pub(super) struct NamedFile {
    pub(super) path: PathBuf,
    file: RwLock<File>,
    is_sparse: AtomicBool,
}

impl NamedFile {
    pub(super) const fn new(path: PathBuf, file: File) -> Self {
        Self { path, file: RwLock::new(file), is_sparse: AtomicBool::new(false) }
    }

    fn file(&self) -> RwLockReadGuard<'_, File> {
        self.file.read()
    }

    /// Whether the path is missing, or refers to a different inode than `file`.
    fn is_displaced(&self, file: &File) -> io::Result<bool> {
        let identity = |of: Metadata| (of.dev(), of.ino());
        match std::fs::metadata(&self.path) {
            Ok(named) => Ok(identity(named) != identity(file.metadata()?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Puts the open file back at its path if it was unlinked, moved or replaced. Returns whether it did.
    pub(super) fn restore(&self) -> io::Result<bool> {
        if !self.is_displaced(&self.file())? {
            return Ok(false);
        }
        // Hold the write lock so that the file cannot change while it is copied.
        let mut file = self.file.write();
        let directory = self.path.parent().unwrap_or(Path::new("."));
        recreate_directory(directory, &file.metadata()?)?;

        let temporary = self.path.with_extension("mended");
        // An interrupted attempt may have left a link to the file itself, which must not be overwritten.
        if temporary.try_exists()? {
            std::fs::remove_file(&temporary)?;
        }
        // A copy would leave a moved file stale, and moving that back would undo votes and committed entries.
        if rustix::fs::linkat(CWD, descriptor_path(&file), CWD, &temporary, AtFlags::SYMLINK_FOLLOW).is_ok() {
            std::fs::rename(&temporary, &self.path)?;
        } else {
            let copy = File::create_new(&temporary)?;
            // Most of a file is preallocated, and a full disk has room for that only once the original is closed.
            copy_chunks(&file, &copy, |chunk| !is_zero(chunk))
                .inspect_err(|_| drop(std::fs::remove_file(&temporary)))?;
            std::fs::rename(&temporary, &self.path)?;
            *file = copy;
            self.is_sparse.store(true, Ordering::Relaxed);
        }
        File::open(directory)?.sync_all()?;
        Ok(true)
    }

    /// Preallocates a restored file again. A failure is left to the next call, because the content is safe.
    pub(super) fn fill_holes(&self) {
        if !self.is_sparse.load(Ordering::Relaxed) {
            return;
        }
        let file = self.file.write();
        // A failed writeback is reported once for each open file, and the member's next sync must still see it.
        let reopened = File::options().write(true).open(descriptor_path(&file));
        match reopened.and_then(|reopened| copy_chunks(&file, &reopened, is_zero)) {
            Ok(()) => self.is_sparse.store(false, Ordering::Relaxed),
            Err(error) => {
                tracing::debug!(%error, path = %self.path.display(), "cannot preallocate a restored file")
            }
        }
    }
}

/// Creates what is missing of the directory that held `file`, unless that would be on another filesystem.
fn recreate_directory(directory: &Path, file: &Metadata) -> io::Result<()> {
    let directory = std::path::absolute(directory)?;
    let missing: Vec<_> = directory.ancestors().take_while(|path| !path.exists()).collect();
    let nearest = directory.ancestors().nth(missing.len()).unwrap_or(Path::new("/"));
    if std::fs::metadata(nearest)?.dev() != file.dev() {
        return Err(io::Error::other(format!(
            "{} is on another filesystem than before",
            directory.display()
        )));
    }
    missing.into_iter().rev().try_for_each(|path| Folder::create(path.to_owned()).map(drop))
}

fn descriptor_path(file: &File) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

fn is_zero(chunk: &[u8]) -> bool {
    ZEROS.starts_with(chunk)
}

/// Copies the selected chunks to the same positions, gives `to` the same length, and syncs it.
fn copy_chunks(from: &File, to: &File, is_selected: impl Fn(&[u8]) -> bool) -> io::Result<()> {
    let mut buffer = ZEROS.to_vec();
    let mut position = 0;
    loop {
        let read = from.read_at(&mut buffer, position)?;
        let chunk = buffer.get(..read).unwrap_or_default();
        if chunk.is_empty() {
            to.set_len(position)?;
            return to.sync_all();
        }
        if is_selected(chunk) {
            to.write_all_at(chunk, position)?;
        }
        position += read as u64;
    }
}

impl DiskFile for Arc<NamedFile> {
    fn length(&self) -> io::Result<u64> {
        self.file().metadata().map(|metadata| metadata.len())
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> io::Result<()> {
        self.file().read_exact_at(bytes, at)
    }

    fn write_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.file().write_all_at(bytes, at)
    }

    fn sync(&self) -> io::Result<()> {
        self.file().sync_data()
    }
}
