//! Tells a part of a file that cannot be read from a disk that has failed, and reads around that part.
//!
//! A bad sector fails the reads of a few pages, and so does a block with a wrong checksum on Btrfs or ZFS. The error
//! is the same as that of a dead disk, so the disk is asked: if it still returns the log directory's
//! `meta.properties` and the start of its ballast, the error belongs to the bytes that were read.

use std::fs::File;
use std::io::ErrorKind;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rustix::fs::{Advice, fadvise};
use rustix::io::Errno;

use super::{DiskFile, fault};
use crate::FileError;
use crate::file::{BALLAST, META_PROPERTIES};

/// The smallest unit in which the page cache reads, and so fails.
const PAGE_BYTES: u64 = 4096;

/// The errors with which filesystems and the block layer report bytes that they cannot return.
pub(crate) const ERRORS: [Errno; 6] =
    [Errno::IO, Errno::UCLEAN, Errno::BADMSG, Errno::NODATA, Errno::ILSEQ, Errno::REMOTEIO];

/// The error of a read on a disk that otherwise works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unreadable(pub(super) Errno);

/// The bytes that were read, and the error of the unreadable page at which they end, if they do.
pub(crate) type Readable = (Vec<u8>, Option<Unreadable>);

impl Unreadable {
    /// The cause of `error`, if it says nothing about the rest of the disk.
    pub(crate) fn of(error: &FileError) -> Option<Self> {
        error.source.get_ref()?.downcast_ref().copied()
    }

    pub(crate) fn in_file(self, operation: &'static str, path: &Path) -> FileError {
        FileError::of(operation, path)(std::io::Error::new(ErrorKind::InvalidData, self))
    }
}

/// Whether the disk itself returns other files than `file`, which is in a log directory or in one of its logs.
fn is_disk_readable(file: &Path) -> bool {
    let mut directories = file.ancestors().skip(1).take(2);
    let Some(directory) = directories.find(|directory| directory.join(META_PROPERTIES).exists()) else {
        return false;
    };
    let read_uncached = |name: &str| -> std::io::Result<usize> {
        let probe = File::open(directory.join(name))?;
        fadvise(&probe, 0, None, Advice::DontNeed)?;
        probe.read_at(&mut [0], 0)
    };
    // Btrfs keeps a file as small as `meta.properties` in its cached metadata. A saturated directory has no ballast.
    !file.ends_with(META_PROPERTIES)
        && read_uncached(META_PROPERTIES).is_ok()
        && read_uncached(BALLAST).err().is_none_or(|error| error.kind() == ErrorKind::NotFound)
}

const fn next_page(position: u64) -> u64 {
    (position / PAGE_BYTES + 1) * PAGE_BYTES
}

impl DiskFile {
    /// The error for a failed read, which is [`Unreadable`] unless the disk has failed.
    pub(crate) fn read_error(&self, operation: &'static str, errno: Errno) -> FileError {
        if ERRORS.contains(&errno) && is_disk_readable(&self.path) {
            Unreadable(errno).in_file(operation, &self.path)
        } else {
            self.error(operation, errno)
        }
    }

    /// The error for a write at `position` that has failed because the start of its page cannot be read. The kernel
    /// reads a partly filled page before it adds to it.
    pub(super) fn unreadable_before(&self, position: u64, errno: Errno) -> Option<FileError> {
        if !ERRORS.contains(&errno) || position.is_multiple_of(PAGE_BYTES) {
            return None;
        }
        let unreadable = self.try_read(position - 1, 1).ok()?.err()?;
        Some(unreadable.in_file("read the last page of", &self.path))
    }

    /// Like [`read_at`](Self::read_at), but ends before the first unreadable page.
    pub(crate) fn read_readable(&self, position: u64, max_bytes: usize) -> Result<Vec<u8>, FileError> {
        self.read_until_unreadable(position, max_bytes).map(|(content, _)| content)
    }

    /// The same, with the error of that page.
    pub(crate) fn read_until_unreadable(
        &self,
        position: u64,
        max_bytes: usize,
    ) -> Result<Readable, FileError> {
        if let Ok(content) = self.try_read(position, max_bytes)? {
            return Ok((content, None));
        }
        let end = position + max_bytes as u64;
        let mut content = Vec::new();
        loop {
            let at = position + content.len() as u64;
            match self.try_read(at, (next_page(at).min(end) - at) as usize)? {
                Ok(page) if page.is_empty() => return Ok((content, None)),
                Ok(page) => content.extend(page),
                Err(unreadable) => return Ok((content, Some(unreadable))),
            }
        }
    }

    /// Like [`read_at`](Self::read_at), with zeros in the place of unreadable pages. Also returns whether there were
    /// any. `bytes` must lie within the file.
    pub(crate) fn read_or_zeros(&self, bytes: Range<u64>) -> Result<(Vec<u8>, bool), FileError> {
        let mut content = Vec::new();
        let mut has_zeros = false;
        loop {
            let at = bytes.start + content.len() as u64;
            let (piece, unreadable) = self.read_until_unreadable(at, (bytes.end - at) as usize)?;
            content.extend(piece);
            if unreadable.is_none() {
                return Ok((content, has_zeros));
            }
            let resumed = self.unreadable_end(bytes.start + content.len() as u64, bytes.end);
            content.resize((resumed - bytes.start) as usize, 0);
            has_zeros = true;
        }
    }

    /// The position of the first readable page after the unreadable one at `position`, or else `end`. Every page is
    /// tried, because one between two bad ones may hold the only copy of its records.
    pub(crate) fn unreadable_end(&self, position: u64, end: u64) -> u64 {
        let is_unreadable = |page: u64| {
            let read = fault::check("read").and_then(|()| rustix::io::pread(self, &mut [0], page));
            read.is_err_and(|errno| ERRORS.contains(&errno))
        };
        (next_page(position)..end)
            .step_by(PAGE_BYTES as usize)
            .find(|page| !is_unreadable(*page))
            .unwrap_or(end)
    }

    /// Separates a failed disk (outer) from an unreadable page (inner).
    fn try_read(&self, position: u64, max_bytes: usize) -> Result<Result<Vec<u8>, Unreadable>, FileError> {
        match self.read_at(position, max_bytes) {
            Ok(content) => Ok(Ok(content)),
            Err(error) => Unreadable::of(&error).map(Err).ok_or(error),
        }
    }
}
