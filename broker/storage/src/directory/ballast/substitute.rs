//! Reserves space in a directory that was already full when the broker first used it, and therefore never had a
//! ballast file to release.
//!
//! A directory that starts out full may have only a few free blocks, and rebuilding indexes and checkpoints would use
//! them up. A substitute ballast file occupies most of those blocks while the logs are loaded. Afterwards it is
//! shrunk as needed to make room for the coordinators' appends.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use super::{Ballast, write};
use crate::FileError;
use crate::log::io::{self, DiskFile};
use crate::space::Space;

/// The file that reserves space in place of a ballast. It exists in addition to the saturation marker file.
const FILE: &str = ".plimsoll_no_ballast";
/// The size to which the substitute ballast file is shrunk once the logs are loaded. The space that this frees stays
/// protected, because from then on each kind of write is refused below its own free space threshold.
pub(in crate::directory) const KEPT_BYTES_MAX: u64 = 256 << 10;
const BLOCK_BYTES: u64 = 4096;

impl Ballast {
    fn substitute(&self) -> PathBuf {
        self.directory.join(FILE)
    }

    /// Marks the directory as saturated, and as having no ballast.
    pub(in crate::directory) fn mark_missing(&self) -> Result<(), FileError> {
        DiskFile::create(self.substitute())?;
        self.release()
    }

    /// Notes that releasing the ballast has left only `free_bytes`, also for the next start.
    pub(in crate::directory) fn limit_reserve(&self, free_bytes: u64) {
        self.reserve_bytes_max.store(free_bytes, Ordering::Relaxed);
        // Without the file, the next start takes the levels from the ballast's size.
        let _ = DiskFile::create(self.substitute());
    }

    /// Lets a limited reserve grow to `free_bytes`.
    pub(in crate::directory) fn extend_reserve(&self, free_bytes: u64) {
        self.reserve_bytes_max.fetch_max(free_bytes, Ordering::Relaxed);
    }

    pub(in crate::directory) fn has_substitute(&self) -> bool {
        self.substitute().exists()
    }

    pub(super) fn remove_substitute(&self) -> Result<(), FileError> {
        self.reserve_bytes_max.store(u64::MAX, Ordering::Relaxed);
        io::remove(&self.substitute())
    }

    /// Reserves space in a directory that was too full to ever get a ballast file. Records the current free space as
    /// the size of the reserve, and fills three quarters of it with a substitute ballast file.
    pub(in crate::directory) fn fill_substitute(&self) -> Result<(), FileError> {
        let file = DiskFile::create(self.substitute())?;
        file.sync_new()?;
        let free_bytes = Space::of(&self.directory)?.writable_bytes;
        self.reserve_bytes_max.store(free_bytes, Ordering::Relaxed);
        io::unless_full(write(
            &file,
            0,
            (free_bytes / BLOCK_BYTES * 3 / 4 * BLOCK_BYTES).min(self.size_bytes()),
        ))
    }

    /// The most space that was free since the directory filled without a whole ballast, if that is below the ballast size.
    pub(in crate::directory) fn limited_reserve_bytes(&self) -> Option<u64> {
        Some(self.reserve_bytes_max.load(Ordering::Relaxed)).filter(|bytes| *bytes < self.size_bytes())
    }

    /// The bytes allocated to the substitute ballast file.
    pub(in crate::directory) fn substitute_bytes(&self) -> u64 {
        self.limited_reserve_bytes().map_or(0, |_| io::size_bytes(&self.substitute()).unwrap_or_default())
    }

    /// Truncates the substitute ballast file to at most `kept_bytes`.
    pub(in crate::directory) fn shrink_substitute(&self, kept_bytes: u64) -> Result<(), FileError> {
        let file = DiskFile::open(self.substitute())?;
        file.truncate(file.size_bytes()?.min(kept_bytes / BLOCK_BYTES * BLOCK_BYTES))?;
        // Sync, because some filesystems free the truncated blocks only when their journal is committed.
        file.sync_new()
    }

    /// Shrinks the substitute ballast file just enough for an append of `bytes` to fit.
    pub(in crate::directory) fn make_room(&self, bytes: u64, free_bytes: u64) -> Result<(), FileError> {
        match (self.substitute_bytes(), (bytes + BLOCK_BYTES).saturating_sub(free_bytes)) {
            (0, _) | (_, 0) => Ok(()),
            (held_bytes, lacking_bytes) => self.shrink_substitute(held_bytes.saturating_sub(lacking_bytes)),
        }
    }
}
