//! The ballast: a file in every log directory that reserves space, so that administrative operations still work when
//! the disk is full.
//!
//! The same file serves as the ballast and as the marker that a directory is saturated (full). Releasing the ballast
//! renames and truncates it, so creating the marker needs no free inode or block:
//!
//! | file | meaning |
//! |---|---|
//! | `.plimsoll_ballast` | the directory was online; the file's blocks are the ballast |
//! | `.plimsoll_saturated` | the directory is saturated; the file is empty |
//! | `.plimsoll_ballast_inode_NN` | empty files, which hold inodes while the directory is online |

mod inodes;
mod scale;
mod shared;
pub(super) mod substitute;

use std::io::IoSlice;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use crate::FileError;
use crate::file::BALLAST;
use crate::log::Identity;
use crate::log::io::{self, DiskFile};
use crate::space::Space;

pub(super) use inodes::RESERVE_INODE;

const MARKER: &str = ".plimsoll_saturated";
const CHUNK_BYTES: usize = 1024 * 1024;

/// A log directory's ballast: a file that reserves disk space, and is released when the disk fills up.
#[derive(Debug)]
pub(super) struct Ballast {
    directory: PathBuf,
    /// `log.dir.ballast.bytes`.
    pub(super) size_bytes: u64,
    /// The ballast size per log; 0 for a ballast of fixed size.
    bytes_per_log: AtomicU64,
    /// The ballast size for the current number of logs.
    scaled_bytes: AtomicU64,
    /// The size of the reserve, if no whole ballast was released.
    reserve_bytes_max: AtomicU64,
    /// How far [`hold`](Self::hold) has written the file since its release, with the write under way.
    pub(super) rewritten_bytes: AtomicU64,
}

/// Returns the space that [`remove_ballast`] would free on the filesystem containing the path `beside`. This is 0 if
/// `directory` is on another filesystem.
#[must_use]
pub fn ballast_bytes(directory: &Path, beside: &Path) -> u64 {
    let (Ok(file), Ok(beside)) = (directory.join(BALLAST).metadata(), beside.metadata()) else { return 0 };
    if file.dev() == beside.dev() && file.nlink() == 1 { file.blocks() * 512 } else { 0 }
}

/// Removes the ballast of a log directory that no broker is using.
///
/// # Errors
/// When the directory cannot be written.
pub fn remove_ballast(directory: &Path) -> Result<(), FileError> {
    let ballast = Ballast::new(directory, 0);
    io::remove(&ballast.path())?;
    ballast.release_inodes()?;
    super::capacity::remove(directory)?;
    ballast.unmark()
}

impl Ballast {
    pub(super) fn new(directory: &Path, size_bytes: u64) -> Self {
        Self {
            directory: directory.to_owned(),
            size_bytes,
            bytes_per_log: AtomicU64::new(0),
            scaled_bytes: AtomicU64::new(0),
            reserve_bytes_max: u64::MAX.into(),
            rewritten_bytes: AtomicU64::new(0),
        }
    }

    /// The ballast's target size: the larger of `log.dir.ballast.bytes` and the size scaled to the number of logs.
    pub(super) fn size_bytes(&self) -> u64 {
        self.size_bytes.max(self.scaled_bytes.load(Ordering::Relaxed))
    }

    fn path(&self) -> PathBuf {
        self.directory.join(BALLAST)
    }

    fn marker(&self) -> PathBuf {
        self.directory.join(MARKER)
    }

    /// Whether the directory was saturated when it was last used.
    pub(super) fn is_marked_saturated(&self) -> Result<bool, FileError> {
        match rustix::fs::stat(self.marker()) {
            Ok(_) => Ok(true),
            Err(rustix::io::Errno::NOENT) => Ok(false),
            Err(errno) => Err(FileError::of("stat", &self.marker())(errno.into())),
        }
    }

    /// Whether the ballast file is empty, as [`Self::release`] leaves it until a rename has space.
    pub(super) fn is_truncated(&self) -> bool {
        io::size_bytes(&self.path()).is_ok_and(|bytes| bytes == 0)
    }

    /// Writes and syncs a ballast of `size_bytes`, unless it already exists. After an error, there is none. A
    /// truncated file stays, because it stands in for the saturation marker.
    pub(super) fn hold(&self, size_bytes: u64) -> Result<(), FileError> {
        let give_up = if self.is_truncated() { io::truncate } else { io::remove };
        let held = self.hold_inodes().and_then(|()| self.hold_bytes(size_bytes));
        held.inspect_err(|_| drop(give_up(&self.path()).and(self.release_inodes())))?;
        io::sync_dir(&self.directory)
    }

    fn hold_bytes(&self, size_bytes: u64) -> Result<(), FileError> {
        let held_bytes = self.held_bytes();
        if held_bytes > 0 && held_bytes >= size_bytes {
            return if held_bytes > size_bytes {
                DiskFile::open(self.path())?.truncate(size_bytes)
            } else {
                Ok(())
            };
        }
        // A write that is bound to fail would first take the space that others still have.
        let space = Space::of(&self.directory)?;
        let present_bytes = self.path().metadata().map_or(0, |file| file.blocks() * 512);
        if space.total_bytes > 0 && space.writable_bytes.saturating_add(present_bytes) < size_bytes {
            return Err(FileError::no_space("write to", &self.path()));
        }
        write_announcing(&DiskFile::create(self.path())?, 0, size_bytes, |end| {
            self.rewritten_bytes.store(end, Ordering::Release)
        })
    }

    /// Removes the saturation marker.
    pub(super) fn unmark(&self) -> Result<(), FileError> {
        self.remove_substitute()?;
        io::remove(&self.marker())?;
        io::sync_dir(&self.directory)
    }

    /// Frees the ballast's space and inodes, and turns its file into the empty saturation marker. The space is
    /// freed before anything needs a descriptor. It can be repeated after an error.
    pub(super) fn release(&self) -> Result<(), FileError> {
        self.rewritten_bytes.store(0, Ordering::Release);
        self.release_inodes()?;
        match io::rename(&self.path(), &self.marker()) {
            Ok(()) => io::truncate(&self.marker())?,
            // An earlier call may have got as far as the rename.
            Err(error) if io::is_not_found(&error) && self.is_marked_saturated()? => {
                io::truncate(&self.marker())?
            }
            Err(error) if io::is_not_found(&error) => drop(DiskFile::create(self.marker())?),
            // Truncate first and retry, because a copy-on-write filesystem needs free space even for a rename.
            Err(error) if io::is_full(&error) => {
                io::truncate(&self.path())?;
                self.publish_freed();
                io::rename(&self.path(), &self.marker())?;
            }
            Err(error) => return Err(error),
        }
        self.publish_freed();
        io::sync_dir(&self.directory)
    }

    fn publish_freed(&self) {
        if Space::of(&self.directory).is_ok_and(|space| space.counts_at_commit()) {
            io::sync_filesystem(&self.directory);
        }
    }

    /// Whether the ballast file was deleted externally.
    pub(super) fn is_missing(&self) -> Result<bool, FileError> {
        Ok(self.size_bytes > 0 && Identity::named(&self.path())?.is_none())
    }

    /// The space allocated to the ballast; 0 if it is incomplete.
    pub(super) fn held_bytes(&self) -> u64 {
        match rustix::fs::stat(self.path()) {
            Ok(stat) if stat.st_blocks as u64 * 512 >= self.size_bytes => stat.st_size as u64,
            _ => 0,
        }
    }
}

/// Extends a file with random bytes, so that no filesystem can compress or deduplicate them.
fn write(file: &DiskFile, written_bytes: u64, size_bytes: u64) -> Result<(), FileError> {
    write_announcing(file, written_bytes, size_bytes, drop)
}

/// The same, and calls `announce` with the end of each write before it begins.
fn write_announcing(
    file: &DiskFile,
    mut written_bytes: u64,
    size_bytes: u64,
    announce: impl Fn(u64),
) -> Result<(), FileError> {
    let mut random = SmallRng::from_rng(&mut rand::rng());
    let mut chunk = vec![0; CHUNK_BYTES];
    while written_bytes < size_bytes {
        let left_bytes = size_bytes - written_bytes;
        chunk.truncate(usize::try_from(left_bytes).unwrap_or(CHUNK_BYTES));
        random.fill_bytes(&mut chunk);
        announce(written_bytes + chunk.len() as u64);
        file.write_at(&mut [IoSlice::new(&chunk)], written_bytes)?;
        written_bytes += chunk.len() as u64;
    }
    file.sync_new()
}

#[cfg(test)]
mod tests {
    use quotafs::QuotaDir;

    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn releasing_the_ballast_leaves_the_saturation_marker() {
        let disk = QuotaDir::builder().quota(8 * MIB).build().unwrap();
        let ballast = Ballast::new(disk.path(), 4 * MIB);
        ballast.hold(4 * MIB).unwrap();
        assert!(!ballast.is_marked_saturated().unwrap());
        std::fs::write(disk.path().join("filler"), vec![1; 8 * MIB as usize]).unwrap_err();
        ballast.release().unwrap();
        assert!(ballast.is_marked_saturated().unwrap());
        assert_eq!(disk.status().unwrap().mount.free_bytes, 4 * MIB);
        // A ballast that does not fit leaves no partial file, and the marker stays.
        std::fs::write(disk.path().join("more"), vec![1; 2 * MIB as usize]).unwrap();
        ballast.hold(4 * MIB).unwrap_err();
        assert!(ballast.is_marked_saturated().unwrap());
        assert_eq!(disk.status().unwrap().mount.free_bytes, 2 * MIB);
        std::fs::remove_file(disk.path().join("filler")).unwrap();
        ballast.hold(4 * MIB).unwrap();
        ballast.unmark().unwrap();
        assert!(!ballast.is_marked_saturated().unwrap());
        assert_eq!(ballast.held_bytes(), 4 * MIB);
    }
}
