//! Wraps the file system calls that logs make, so that each error names the operation and the path.
//!
//! Whatever allocates space is charged to the directory's [`account`]. Tests can inject a failure into any of these
//! system calls; see [`fault`].
#![allow(clippy::disallowed_methods, reason = "this module charges what these calls allocate")]

use std::io::IoSlice;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use rustix::buffer::spare_capacity;
use rustix::fs::{FallocateFlags, Mode, OFlags};
use rustix::io::Errno;
use wire::ids::Offset;

pub(crate) use crate::file::SYNC;
use crate::simulation::{self, Change};
use crate::space::Space;
use crate::{DiskCall, FileError};
use account::{Allocation, BLOCK_BYTES, in_blocks};
use cached_appends::CachedAppends;
use unreadable::Readable;
pub(crate) use unreadable::Unreadable;

pub(crate) mod account;
mod cached_appends;
mod open_watch;
pub(super) mod page_cache;
mod sharing;
pub(super) mod unreadable;

#[cfg(test)]
pub(crate) mod fault;
#[cfg(not(test))]
mod fault {
    //! Outside tests, the hook that runs before each system call injects no faults. It only records progress, for
    //! detecting a stalled disk.
    pub(super) fn check(_operation: &str) -> Result<(), rustix::io::Errno> {
        crate::activity::record_progress();
        Ok(())
    }
    pub(super) fn check_write(bytes: usize) -> Result<usize, rustix::io::Errno> {
        crate::activity::record_progress();
        Ok(bytes)
    }
}

/// Runs the fault injection and simulation hooks before a system call that changes a file.
fn check_change(operation: &str, path: &Path, change: Change<'_>) -> Result<(), Errno> {
    fault::check(operation).and_then(|()| simulation::admit(path, change))
}

fn error(operation: &'static str, path: &Path, errno: Errno) -> FileError {
    error_needing(operation, path, errno, 0)
}

fn error_needing(operation: &'static str, path: &Path, errno: Errno, needed_bytes: u64) -> FileError {
    classified(FileError::needing(operation, path, needed_bytes)(errno.into()))
}

/// Marks an error as a [lack of space](FileError::has_lacked_space) if the filesystem confirms that. Call it where the
/// error happens, because any clean-up frees space and so makes a full disk look like a failed one.
pub(crate) fn classified(error: FileError) -> FileError {
    if error.has_lacked_space() || (error.needed_bytes == 0 && !is_full(&error)) {
        return error;
    }
    // The file and its directory may not exist yet.
    let space = error.path.ancestors().find_map(|path| Space::of(path).ok());
    if space.is_some_and(|space| space.explains(&error)) {
        FileError { needed_bytes: u64::MAX, ..error }
    } else {
        error
    }
}

/// Whether the error is `ENOENT`.
pub(crate) fn is_not_found(error: &FileError) -> bool {
    error.source.kind() == std::io::ErrorKind::NotFound
}

/// Whether the error reports a lack of space.
pub(crate) fn is_full(error: &FileError) -> bool {
    use std::io::ErrorKind;
    matches!(error.source.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Ignores an out-of-space error, unless it came from fsync. Use it for writes that can be skipped or postponed when
/// the disk is full.
pub(crate) fn unless_full(result: Result<(), FileError>) -> Result<(), FileError> {
    result.or_else(|error| if is_full(&error) && error.operation != SYNC { Ok(()) } else { Err(error) })
}

/// The approximate size of a new file or directory entry.
const NEW_FILE_BYTES: u64 = 4096;
/// The maximum number of buffers in one write (`IOV_MAX`).
const PIECES_MAX: usize = 1024;

/// An open file that knows its path.
#[derive(Debug)]
pub(crate) struct DiskFile {
    /// Tracks which appended bytes are still in the page cache. It is declared before `descriptor`, because its
    /// inotify watch must be dropped before the file is closed.
    appends: CachedAppends,
    descriptor: OwnedFd,
    path: PathBuf,
    has_unsynced_writes: AtomicBool,
    /// The error of [`Self::sync_before_close`], which every later sync reports.
    sync_error: RwLock<Option<Errno>>,
}

impl DiskFile {
    fn new(descriptor: OwnedFd, path: PathBuf) -> Self {
        Self {
            appends: CachedAppends::default(),
            descriptor,
            path,
            has_unsynced_writes: false.into(),
            sync_error: None.into(),
        }
    }

    /// Opens an existing file.
    pub(crate) fn open(path: PathBuf) -> Result<Self, FileError> {
        Self::open_with("open", path, OFlags::RDWR, 0)
    }

    /// Opens a file for reading only.
    pub(crate) fn open_read_only(path: PathBuf) -> Result<Self, FileError> {
        Self::open_with("open", path, OFlags::RDONLY, 0)
    }

    /// Creates a file, or truncates an existing one.
    pub(crate) fn create(path: PathBuf) -> Result<Self, FileError> {
        account::charge("create", &path, Allocation { bytes: 0, inodes: 1 })?;
        simulation::admit(&path, Change::Create)
            .map_err(|errno| error_needing("create", &path, errno, NEW_FILE_BYTES))?;
        let held_bytes = account::held_bytes(&path);
        Self::open_with("create", path, OFlags::RDWR | OFlags::CREATE | OFlags::TRUNC, NEW_FILE_BYTES)
            .inspect(|_| account::credit(held_bytes))
    }

    fn open_with(
        operation: &'static str,
        path: PathBuf,
        flags: OFlags,
        needed_bytes: u64,
    ) -> Result<Self, FileError> {
        let opened = fault::check(operation)
            .and_then(|()| rustix::fs::open(&path, flags | OFlags::CLOEXEC, Mode::from_raw_mode(0o644)));
        match opened {
            Ok(descriptor) => Ok(Self::new(descriptor, path)),
            Err(errno) => Err(error_needing(operation, &path, errno, needed_bytes)),
        }
    }

    /// Duplicates the descriptor.
    pub(super) fn duplicate(&self) -> Result<Self, FileError> {
        let descriptor = rustix::io::fcntl_dupfd_cloexec(&self.descriptor, 0);
        let descriptor = descriptor.map_err(|errno| self.error("open", errno))?;
        let duplicate = Self {
            has_unsynced_writes: true.into(),
            sync_error: (*self.sync_error.read()).into(),
            ..Self::new(descriptor, self.path.clone())
        };
        self.appends.stop();
        duplicate.appends.stop();
        Ok(duplicate)
    }

    /// Updates the stored path of a file that is about to be renamed to `path`.
    pub(super) fn named(self, path: PathBuf) -> Self {
        Self { path, ..self }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn error(&self, operation: &'static str, errno: Errno) -> FileError {
        error(operation, &self.path, errno)
    }

    pub(crate) fn size_bytes(&self) -> Result<u64, FileError> {
        let stat = fault::check("stat").and_then(|()| rustix::fs::fstat(&self.descriptor));
        stat.map(|stat| stat.st_size as u64).map_err(|errno| self.error("stat", errno))
    }

    /// The time of the last write, for files whose records have no timestamps.
    pub(crate) fn modified_ms(&self) -> Result<i64, FileError> {
        let stat = fault::check("stat").and_then(|()| rustix::fs::fstat(&self.descriptor));
        stat.map(|stat| stat.st_mtime * 1000).map_err(|errno| self.error("stat", errno))
    }

    /// Reads `max_bytes` at `position`; fewer only at the end of the file.
    pub(crate) fn read_at(&self, position: u64, max_bytes: usize) -> Result<Vec<u8>, FileError> {
        self.before_read(position..position.saturating_add(max_bytes as u64));
        let mut content = Vec::with_capacity(max_bytes);
        while content.len() < max_bytes {
            let at = position + content.len() as u64;
            let read = fault::check("read").and_then(|()| {
                rustix::io::retry_on_intr(|| {
                    rustix::io::pread(&self.descriptor, spare_capacity(&mut content), at)
                })
            });
            match read {
                Ok(0) => break,
                Ok(_) => {}
                Err(errno) => return Err(self.read_error("read", errno)),
            }
        }
        content.truncate(max_bytes);
        Ok(content)
    }

    /// Writes all `pieces` consecutively, starting at `position`. After an error, part of the data may have been
    /// written.
    pub(crate) fn write_at(&self, pieces: &mut [IoSlice<'_>], position: u64) -> Result<(), FileError> {
        self.appends.clear();
        self.write_all(pieces, position)
    }

    /// Appends validated batches, which will occupy the range `bytes` at the end of the file. Unlike
    /// [`Self::write_at`], this tracks the range, so that reads can skip the CRC check while it stays in the page
    /// cache.
    pub(crate) fn append(&self, pieces: &mut [IoSlice<'_>], bytes: Range<u64>) -> Result<(), FileError> {
        self.appends.before_append(self.as_fd(), bytes.clone());
        self.write_all(pieces, bytes.start)?;
        self.appends.after_append(bytes);
        Ok(())
    }

    /// Whether the range `bytes` has stayed in the page cache ever since [`Self::append`] wrote it.
    pub(crate) fn has_cached_appends(&self, bytes: Range<u64>) -> bool {
        self.appends.covers(self.as_fd(), bytes)
    }

    /// The lowest file position for which `has_cached_appends` can return true.
    pub(crate) fn cached_appends_start(&self) -> Option<u64> {
        self.appends.start()
    }

    /// Checks whether any appended pages in the range `bytes` have been evicted from the page cache. Call this before
    /// reading the range through the raw descriptor, because the read would reload the pages and hide the eviction.
    pub(crate) fn before_read(&self, bytes: Range<u64>) {
        self.appends.before_read(self.as_fd(), bytes);
    }

    /// Frees `bytes` of a file that has no name left, if the filesystem can. They read as zeros afterwards.
    pub(crate) fn punch_hole(&self, bytes: Range<u64>) {
        if !rustix::fs::fstat(self).is_ok_and(|file| file.st_nlink == 0) {
            return;
        }
        self.appends.clear();
        let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let _ = rustix::fs::fallocate(self, hole, bytes.start, bytes.end - bytes.start);
    }

    fn write_all(&self, mut pieces: &mut [IoSlice<'_>], position: u64) -> Result<(), FileError> {
        let mut left_bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
        let end = position + left_bytes as u64;
        let charged_bytes = self.charge_write(position..end)?;
        while left_bytes > 0 {
            let at = end - left_bytes as u64;
            let written = self.write_some(pieces, at, left_bytes).map_err(|errno| {
                account::credit(charged_bytes);
                self.unreadable_before(at, errno)
                    .unwrap_or_else(|| error_needing("write to", &self.path, errno, left_bytes as u64))
            })?;
            self.has_unsynced_writes.store(true, Ordering::Release);
            left_bytes -= written;
            IoSlice::advance_slices(&mut pieces, written);
        }
        Ok(())
    }

    /// Charges the blocks that a write of the range `written` allocates, and returns their size.
    fn charge_write(&self, written: Range<u64>) -> Result<u64, FileError> {
        if !account::is_saturated() {
            return Ok(0);
        }
        let file = rustix::fs::fstat(&self.descriptor).map_err(|errno| self.error("stat", errno))?;
        let bytes = account::allocated_by(written, file.st_size as u64, file.st_blocks as u64 * 512);
        if bytes > 0 {
            account::charge("write to", &self.path, Allocation { bytes, inodes: 0 })?;
        }
        Ok(bytes)
    }

    fn write_some(&self, pieces: &[IoSlice<'_>], at: u64, left_bytes: usize) -> Result<usize, Errno> {
        let allowed_bytes = fault::check_write(left_bytes)?;
        let write = Change::Write { file: self.as_fd(), position: at, size_bytes: left_bytes as u64 };
        simulation::admit(&self.path, write)?;
        let first = pieces.get(..PIECES_MAX).unwrap_or(pieces);
        if allowed_bytes < left_bytes {
            // Only fault injection gets here. It simulates a short write on a full disk.
            let piece = first.first().map(|piece| piece.get(..allowed_bytes).unwrap_or(piece));
            return rustix::io::pwrite(&self.descriptor, piece.unwrap_or_default(), at);
        }
        let write = || rustix::io::retry_on_intr(|| rustix::io::pwritev(&self.descriptor, first, at));
        match account::measured(DiskCall::Write, left_bytes, write) {
            Ok(0) => Err(Errno::NOSPC),
            written => written,
        }
    }

    /// Truncates the file.
    pub(crate) fn truncate(&self, size_bytes: u64) -> Result<(), FileError> {
        self.appends.clear();
        let held_bytes = if account::is_saturated() { in_blocks(self.size_bytes()?) } else { 0 };
        let cut = check_change("truncate", &self.path, Change::Metadata)
            .and_then(|()| rustix::fs::ftruncate(&self.descriptor, size_bytes));
        cut.map_err(|errno| self.error("truncate", errno))?;
        account::credit(held_bytes.saturating_sub(in_blocks(size_bytes)));
        Ok(())
    }

    /// Truncates the file unless it has `size_bytes` already. Any truncation may read the last page, and fail on that.
    pub(crate) fn shorten(&self, size_bytes: u64) -> Result<(), FileError> {
        if self.size_bytes()? == size_bytes { Ok(()) } else { self.truncate(size_bytes) }
    }

    /// Preallocates `size_bytes`. If space is short or that is not possible, the file allocates space as it grows.
    pub(crate) fn reserve(&self, size_bytes: u64) -> Result<(), FileError> {
        account::preallocate(size_bytes, || self.fallocate(size_bytes))
    }

    fn fallocate(&self, size_bytes: u64) -> Result<(), FileError> {
        let reserved = fault::check("reserve")
            .and_then(|()| rustix::fs::fallocate(&self.descriptor, FallocateFlags::KEEP_SIZE, 0, size_bytes));
        match reserved {
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            Err(Errno::NOSPC | Errno::DQUOT) => self.size_bytes().and_then(|present| self.truncate(present)),
            Err(errno) => Err(self.error("reserve space for", errno)),
        }
    }

    /// Syncs the file. Never retry after an error: the kernel may have dropped the dirty pages.
    pub(crate) fn sync(&self) -> Result<(), FileError> {
        let earlier = self.sync_error.read();
        earlier.map_or_else(|| self.fdatasync(), Err).map_err(|errno| self.error(SYNC, errno))
    }

    /// Syncs a file that is discarded after an error. A lack of space then loses nothing, and counts as a failed write.
    pub(crate) fn sync_new(&self) -> Result<(), FileError> {
        self.sync().map_err(|error| {
            if is_full(&error) { classified(FileError { operation: "write to", ..error }) } else { error }
        })
    }

    /// Syncs any unsynced writes, and returns whether the file is safe to close. Closing an unsynced file could hide
    /// a failed writeback, because the kernel forgets the error when it evicts the inode.
    pub(crate) fn sync_before_close(&self) -> bool {
        let Some(mut error) = self.sync_error.try_write() else { return false };
        if error.is_none() && self.has_unsynced_writes.load(Ordering::Acquire) {
            *error = self.fdatasync().err();
        }
        error.is_none()
    }

    fn fdatasync(&self) -> Result<(), Errno> {
        self.has_unsynced_writes.store(false, Ordering::Release);
        check_change("sync", &self.path, Change::Sync(self.as_fd()))?;
        account::measured(DiskCall::Sync, 0, || rustix::fs::fdatasync(&self.descriptor))
    }
}

impl AsFd for DiskFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

/// A file's size.
pub(crate) fn size_bytes(path: &Path) -> Result<u64, FileError> {
    let stat = fault::check("stat").and_then(|()| rustix::fs::stat(path));
    stat.map(|stat| stat.st_size as u64).map_err(|errno| error("stat", path, errno))
}

/// Creates a directory unless it exists.
pub(crate) fn create_dir(path: &Path) -> Result<(), FileError> {
    if account::is_saturated() && !path.exists() {
        account::charge("create", path, Allocation { bytes: BLOCK_BYTES, inodes: 1 })?;
    }
    let made = check_change("create", path, Change::Create)
        .and_then(|()| rustix::fs::mkdir(path, Mode::from_raw_mode(0o755)));
    match made {
        Ok(()) | Err(Errno::EXIST) => Ok(()),
        Err(errno) => Err(error_needing("create", path, errno, NEW_FILE_BYTES)),
    }
}

/// Undoes [`create_dir`].
pub(crate) fn remove_empty_dir(path: &Path) -> Result<(), FileError> {
    check_change("remove", path, Change::Metadata)
        .and_then(|()| rustix::fs::rmdir(path))
        .map_err(|errno| error("remove", path, errno))?;
    account::credit(BLOCK_BYTES);
    Ok(())
}

/// Renames a file in its directory.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<(), FileError> {
    let replaced_bytes = account::held_bytes(to);
    let renamed = check_change("rename", from, Change::Metadata).and_then(|()| rustix::fs::rename(from, to));
    renamed.map_err(|errno| error("rename", from, errno)).inspect(|()| account::credit(replaced_bytes))
}

/// Empties a file. It needs no descriptor.
pub(crate) fn truncate(path: &Path) -> Result<(), FileError> {
    let held_bytes = account::held_bytes(path);
    let cut = check_change("truncate", path, Change::Metadata).and_then(|()| {
        nix::unistd::truncate(path, 0).map_err(|errno| Errno::from_raw_os_error(errno as i32))
    });
    cut.map_err(|errno| error("truncate", path, errno)).inspect(|()| account::credit(held_bytes))
}

/// Frees the blocks that are allocated to a file beyond its end.
pub(crate) fn release_preallocation(path: &Path) -> Result<(), FileError> {
    /// An excess up to this size may be the filesystem's own metadata.
    const EXCESS_BYTES_MIN: u64 = 64 << 10;
    let file = rustix::fs::stat(path).map_err(|errno| error("stat", path, errno))?;
    let size_bytes = file.st_size as u64;
    if file.st_blocks as u64 * 512 <= size_bytes + EXCESS_BYTES_MIN {
        return Ok(());
    }
    DiskFile::open(path.to_owned())?.truncate(size_bytes)
}

/// Whether a file has another hard link, which may be a backup. Such a file must keep its committed records.
pub(crate) fn is_linked(path: &Path) -> Result<bool, FileError> {
    match fault::check("stat").and_then(|()| rustix::fs::stat(path)) {
        Ok(file) => Ok(file.st_nlink > 1),
        Err(Errno::NOENT) => Ok(false),
        Err(errno) => Err(error("stat", path, errno)),
    }
}

/// Truncates a file to free its space. Does nothing if the file has another hard link, because that link may be a
/// backup.
pub(crate) fn release_space(path: &Path) -> Result<(), FileError> {
    let file = path.symlink_metadata().map_err(FileError::of("stat", path))?;
    if file.is_file() && file.nlink() == 1 { truncate(path) } else { Ok(()) }
}

/// Removes a file if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), FileError> {
    let held_bytes = account::held_bytes(path);
    match check_change("remove", path, Change::Metadata).and_then(|()| rustix::fs::unlink(path)) {
        Ok(()) | Err(Errno::NOENT) => account::credit(held_bytes),
        Err(errno) => return Err(error("remove", path, errno)),
    }
    Ok(())
}

/// Removes an unused file. If that fails for lack of space, as it can on a full copy-on-write filesystem, truncates
/// the file and tries again.
pub(crate) fn remove_to_free(path: &Path) -> Result<(), FileError> {
    match remove(path) {
        Err(error) if is_full(&error) => release_space(path).and_then(|()| remove(path)),
        removed => removed,
    }
}

/// Syncs a directory, which makes creations, renames and removals in it durable.
pub(crate) fn sync_dir(path: &Path) -> Result<(), FileError> {
    let synced = check_change("sync", path, Change::Metadata).and_then(|()| {
        let dir = rustix::fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        account::measured(DiskCall::Sync, 0, || rustix::fs::fsync(dir))
    });
    synced.map_err(|errno| error(SYNC, path, errno))
}

/// Syncs the filesystem that holds the directory `path`. Errors are ignored, because they may concern any file there.
/// Each log sees its own at its next fsync.
pub(crate) fn sync_filesystem(path: &Path) {
    if let Ok(directory) = rustix::fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty()) {
        let _ = rustix::fs::syncfs(directory);
    }
}

/// A small file's content; `None` when there is no such file. It ends before an unreadable page, so that the caller
/// handles the file like a truncated one.
pub(crate) fn read(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    Ok(read_until_unreadable(path)?.map(|(content, _)| content))
}

/// Like [`read`], for a file that cannot be rebuilt. An unreadable page counts as a failure of the disk.
pub(crate) fn read_whole(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    match read_until_unreadable(path)? {
        Some((_, Some(Unreadable(errno)))) => Err(error("read", path, errno)),
        found => Ok(found.map(|(content, _)| content)),
    }
}

fn read_until_unreadable(path: &Path) -> Result<Option<Readable>, FileError> {
    match DiskFile::open_read_only(path.to_owned()) {
        Ok(file) => file.read_until_unreadable(0, file.size_bytes()? as usize).map(Some),
        Err(error) if is_not_found(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Creates a file with `content`, and removes it again on failure.
pub(crate) fn write_new(path: &Path, content: &[u8]) -> Result<(), FileError> {
    let written =
        DiskFile::create(path.to_owned()).and_then(|file| file.write_at(&mut [IoSlice::new(content)], 0));
    if written.is_err() {
        let _ = remove(path);
    }
    written
}

/// Creates a directory and its parents, and makes their directory entries durable. Every readable ancestor on the
/// same filesystem is synced, because an earlier attempt may have created some of them without syncing.
pub(crate) fn create_with_parents(path: &Path) -> Result<(), FileError> {
    std::fs::create_dir_all(path).map_err(FileError::needing("create", path, 1)).map_err(classified)?;
    let path = path.canonicalize().map_err(FileError::of("open", path))?;
    let device = |path: &Path| rustix::fs::stat(path).ok().map(|stat| stat.st_dev);
    for parent in path.ancestors().skip(1).take_while(|parent| device(parent) == device(&path)) {
        match sync_dir(parent) {
            Err(error) if error.source.kind() == std::io::ErrorKind::PermissionDenied => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// Atomically replaces a file. The old one stays until `content` is synced.
pub(crate) fn replace(path: &Path, content: &[u8]) -> Result<(), FileError> {
    let mut beside = path.as_os_str().to_owned();
    beside.push(".tmp");
    let beside = PathBuf::from(beside);
    let written = DiskFile::create(beside.clone())
        .and_then(|file| file.write_at(&mut [IoSlice::new(content)], 0).and_then(|()| file.sync_new()))
        .and_then(|()| rename(&beside, path))
        .and_then(|()| path.parent().map_or(Ok(()), sync_dir));
    if written.is_err() {
        // Free the partial file's space. If this fails, opening the log removes it.
        let _ = remove(&beside);
    }
    written
}

/// Writes `content` over a file's own blocks, which is not atomic. Returns false if the file is missing, a backup
/// shares it, or there is no room. It may then be damaged.
pub(crate) fn overwrite(path: PathBuf, content: &[u8]) -> Result<bool, FileError> {
    let written = DiskFile::open(path).and_then(|file| {
        if file.shared_bytes() > 0 {
            return Ok(false);
        }
        file.write_at(&mut [IoSlice::new(content)], 0)?;
        file.truncate(content.len() as u64)?;
        file.sync_new().map(|()| true)
    });
    match written {
        Err(error) if is_not_found(&error) || is_full(&error) => Ok(false),
        written => written,
    }
}

/// The names in a directory.
pub(crate) fn list(dir: &Path) -> Result<Vec<String>, FileError> {
    fault::check("list").map_err(|errno| error("list", dir, errno))?;
    let mut names = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(FileError::of("list", dir))? {
        // Skip names that are not UTF-8, because they cannot belong to a log.
        if let Ok(name) = entry.map_err(FileError::of("list", dir))?.file_name().into_string() {
            names.push(name);
        }
    }
    Ok(names)
}

/// Reads the offset that is stored in the file `name`.
pub(super) fn read_offset(dir: &Path, name: &str) -> Result<Option<Offset>, FileError> {
    let found = read(&dir.join(name))?;
    Ok(found.map(|text| Offset(String::from_utf8_lossy(&text).trim().parse().unwrap_or(0))))
}

/// Whether the process or the system has no file descriptor left.
pub(crate) fn lacks_descriptors(error: &FileError) -> bool {
    matches!(Errno::from_io_error(&error.source), Some(Errno::MFILE | Errno::NFILE))
}
