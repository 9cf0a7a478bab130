//! An open quorum file that can be put back at its path.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};
use rustix::fs::{AtFlags, CWD, FallocateFlags, fallocate, linkat};

use super::{DiskFile, create_durably};

const COPY_BYTES: usize = 1 << 20;
/// The smallest range of zeros that becomes a hole.
static ZEROS: [u8; 4096] = [0; _];

/// An open file and its path.
#[derive(Debug)]
pub(super) struct NamedFile {
    pub(super) path: PathBuf,
    file: RwLock<File>,
    /// Whether it has given up its preallocated space.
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
        let descriptor = format!("/proc/self/fd/{}", file.as_raw_fd());
        if linkat(CWD, descriptor, CWD, &temporary, AtFlags::SYMLINK_FOLLOW).is_ok() {
            std::fs::rename(&temporary, &self.path)?;
        } else {
            let copy = File::create_new(&temporary)?;
            copy_all(&file, &copy, self.is_sparse.load(Ordering::Relaxed))
                .inspect_err(|_| drop(std::fs::remove_file(&temporary)))?;
            std::fs::rename(&temporary, &self.path)?;
            *file = copy;
        }
        File::open(directory)?.sync_all()?;
        Ok(true)
    }

    /// Frees the space of the file's trailing zeros, and makes a restore leave out all zeros.
    pub(super) fn make_sparse(&self) -> io::Result<()> {
        let file = self.file.write();
        self.is_sparse.store(true, Ordering::Relaxed);
        let mut used_bytes = 0;
        let length = read_chunks(&file, |chunk, position| {
            if let Some((block, at)) = used_blocks(chunk, position).last() {
                used_bytes = at + block.len() as u64;
            }
            Ok(())
        })?;
        if used_bytes < length {
            fallocate(
                &*file,
                FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
                used_bytes,
                length - used_bytes,
            )?;
        }
        Ok(())
    }

    /// Undoes [`make_sparse`](Self::make_sparse).
    pub(super) fn preallocate(&self) -> io::Result<()> {
        if self.is_sparse.load(Ordering::Relaxed) {
            let file = self.file();
            if let length @ 1.. = file.metadata()?.len() {
                fallocate(&*file, FallocateFlags::KEEP_SIZE, 0, length)?;
            }
            self.is_sparse.store(false, Ordering::Relaxed);
        }
        Ok(())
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
    missing.into_iter().rev().try_for_each(create_durably)
}

/// Calls `visit` with each chunk of `file` and its position. Returns the file's length.
fn read_chunks(file: &File, mut visit: impl FnMut(&[u8], u64) -> io::Result<()>) -> io::Result<u64> {
    let mut buffer = vec![0; COPY_BYTES];
    let mut position = 0;
    loop {
        let read = file.read_at(&mut buffer, position)?;
        if read == 0 {
            return Ok(position);
        }
        visit(buffer.get(..read).unwrap_or_default(), position)?;
        position += read as u64;
    }
}

/// The blocks of a chunk at `position` that are not all zeros, with their positions.
fn used_blocks(chunk: &[u8], position: u64) -> impl Iterator<Item = (&[u8], u64)> {
    let blocks = chunk.chunks(ZEROS.len()).zip((position..).step_by(ZEROS.len()));
    blocks.filter(|(block, _)| !ZEROS.starts_with(block))
}

fn copy_all(from: &File, to: &File, is_sparse: bool) -> io::Result<()> {
    let length = read_chunks(from, |chunk, position| {
        if is_sparse {
            used_blocks(chunk, position).try_for_each(|(block, at)| to.write_all_at(block, at))
        } else {
            to.write_all_at(chunk, position)
        }
    })?;
    to.set_len(length)?;
    to.sync_all()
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
