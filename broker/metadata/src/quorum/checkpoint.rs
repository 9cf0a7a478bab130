//! The index of the last applied Raft entry. It is stored outside the quorum's directory, to detect that the
//! directory was lost or replaced by an older copy.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use super::format::checksum;

const VERSION: u8 = 0;

/// The `quorum-checkpoint` file, which stores the index of the last applied Raft entry. The index is used only as a
/// lower bound, so the file is not synced, and is ignored if it is damaged.
#[derive(Clone, Debug)]
pub struct Checkpoint(PathBuf);

impl Checkpoint {
    pub(super) const FILE: &str = "quorum-checkpoint";

    /// The checkpoint of the quorum whose files are in `directory`.
    #[must_use]
    pub fn beside(directory: &Path) -> Self {
        Self(directory.with_file_name(Self::FILE))
    }

    /// The file's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The recorded index, if the file is valid.
    #[must_use]
    pub fn read(&self) -> Option<u64> {
        let bytes = fs::read(&self.0).ok()?;
        let index = String::from_utf8_lossy(&bytes).lines().nth(1)?.parse().ok()?;
        bytes.starts_with(encode(index).as_bytes()).then_some(index)
    }

    /// Overwrites the file in place, which needs no free space.
    ///
    /// # Errors
    /// When the file cannot be created or written.
    pub fn write(&self, index: u64) -> io::Result<()> {
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(&self.0)?;
        file.write_all_at(encode(index).as_bytes(), 0)
    }
}

fn encode(index: u64) -> String {
    let lines = format!("{VERSION}\n{index:020}\n");
    format!("{lines}{:08x}\n", checksum(lines.as_bytes(), &[]))
}
