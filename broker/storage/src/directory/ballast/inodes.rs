//! Reserves inodes for use on a full disk by creating empty files. The files are placed directly in the log
//! directory, because Apache Kafka refuses to start if it finds a subdirectory that is not a partition.

use std::path::PathBuf;

use super::Ballast;
use crate::FileError;
use crate::log::io::{self, DiskFile};
use crate::space::Space;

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

    /// Creates the empty files that reserve inodes.
    pub(super) fn hold_inodes(&self) -> Result<(), FileError> {
        if self.inodes() == 0 || Space::of(&self.directory)?.free_inodes.is_none() {
            return self.release_inodes();
        }
        for file in (0..COUNT).map(|index| self.inode_file(index)).filter(|file| !file.exists()) {
            if let Err(error) = DiskFile::create(file) {
                let lacks_inodes = Space::of(&self.directory)?.lacks_inodes();
                let operation = if lacks_inodes { RESERVE_INODE } else { error.operation };
                return Err(FileError { operation, ..error });
            }
        }
        Ok(())
    }

    pub(super) fn release_inodes(&self) -> Result<(), FileError> {
        let mut files = (0..COUNT).map(|index| self.inode_file(index)).filter(|file| file.exists());
        files.try_for_each(|file| io::unless_full(io::remove(&file)))
    }
}
