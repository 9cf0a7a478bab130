//! Reserves inodes for use on a full disk by creating empty files. The files are placed directly in the log
//! directory, because Apache Kafka refuses to start if it finds a subdirectory that is not a partition.

use std::path::PathBuf;

use super::Ballast;
use crate::FileError;
use crate::directory::space::Space;
use crate::log::io::{self, DiskFile};

/// The number of inodes to reserve. A segment roll needs four, and so does a compaction step.
const COUNT: u64 = 64;

/// The `FileError::operation` that is reported when there are too few free inodes to reserve.
pub(in crate::directory) const RESERVE_INODE: &str = "reserve an inode with";

impl Ballast {
    /// The number of inodes that the ballast reserves, on a filesystem with a fixed inode count.
    pub(in crate::directory) const fn inodes(&self) -> u64 {
        if self.size_bytes == 0 { 0 } else { COUNT }
    }

    fn inode_file(&self, index: u64) -> PathBuf {
        self.directory.join(format!(".plimsoll_ballast_inode_{index:02}"))
    }

    /// Creates the empty files that reserve inodes. On failure, removes them all.
    pub(super) fn hold_inodes(&self) -> Result<(), FileError> {
        if self.inodes() == 0 || Space::of(&self.directory)?.free_inodes.is_none() {
            return self.release_inodes();
        }
        for file in (0..COUNT).map(|index| self.inode_file(index)).filter(|file| !file.exists()) {
            if let Err(error) = DiskFile::create(file) {
                let space = Space::of(&self.directory)?;
                // Ignore a cleanup failure: leftover files are removed when the ballast is next released.
                let _ = self.release_inodes();
                let operation = if space.lacks_inodes() { RESERVE_INODE } else { error.operation };
                // An error counts as a full disk if the filesystem lacks room for `needed_bytes` when the caller
                // checks. The inodes that were just released could make a full disk appear to have room, and so be
                // taken for a failed disk. Report `u64::MAX` to prevent that.
                let needed_bytes = if space.lacks(0) { u64::MAX } else { error.needed_bytes };
                return Err(FileError { operation, needed_bytes, ..error });
            }
        }
        Ok(())
    }

    pub(super) fn release_inodes(&self) -> Result<(), FileError> {
        let mut files = (0..COUNT).map(|index| self.inode_file(index)).filter(|file| file.exists());
        files.try_for_each(|file| io::unless_full(io::remove(&file)))
    }
}
