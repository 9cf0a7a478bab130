//! The configurable limits.

use serde::{Deserialize, Serialize};

use super::BLOCK_BYTES;

/// The error that a full quota answers with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WhenFull {
    /// "No space left on device", as a full disk and XFS's project quota say.
    #[default]
    Enospc,
    /// "Disk quota exceeded", as ext4's project quota says.
    Edquot,
}

/// The handling of a write that exceeds the remaining space.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AtTheEdge {
    /// It writes the blocks that fit and answers their length, as XFS and tmpfs do.
    #[default]
    Short,
    /// It fails and writes nothing, as ext4 does.
    Whole,
}

/// The limits of a mount, or of a directory in it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Bytes that can be allocated, counted in whole blocks; without it, what the levels above have.
    pub bytes: Option<u64>,
    /// Files, directories, links and special files that can exist.
    pub inodes: Option<u64>,
    /// Bytes of the limit that only root can use: they are free but not available.
    pub reserved_bytes: u64,
    /// The error returned when the quota is full.
    pub when_full: WhenFull,
    /// The handling of a write that does not fit.
    pub at_the_edge: AtTheEdge,
}

/// Limits that cannot be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LimitsError {
    /// Less than one block, or more than a file offset can say.
    #[error("a quota of {0} bytes is invalid: allowed are 4KiB to {max} bytes (8 EiB less one block). To \
             fill a disk, set its quota to what is used", max = Limits::BYTES_MAX)]
    Bytes(u64),
    /// The root directory is an inode too.
    #[error("an inode quota of 0 cannot be: the root directory is an inode itself, so the least is 1")]
    Inodes,
    /// More reserved than there is.
    #[error("{reserved} bytes cannot be reserved of a quota of {bytes} bytes")]
    Reserved {
        /// The requested reserve.
        reserved: u64,
        /// The quota.
        bytes: u64,
    },
}

impl Limits {
    /// The largest quota: the whole blocks that a file offset can address.
    pub const BYTES_MAX: u64 = i64::MAX as u64 / BLOCK_BYTES * BLOCK_BYTES;

    /// Check what a person gave.
    pub fn check(&self) -> Result<(), LimitsError> {
        match *self {
            Self { bytes: Some(bytes), .. } if !(BLOCK_BYTES..=Self::BYTES_MAX).contains(&bytes) => {
                Err(LimitsError::Bytes(bytes))
            }
            Self { inodes: Some(0), .. } => Err(LimitsError::Inodes),
            Self { bytes: Some(bytes), reserved_bytes: reserved, .. } if reserved > bytes => {
                Err(LimitsError::Reserved { reserved, bytes })
            }
            _ => Ok(()),
        }
    }

    /// The limit in whole blocks.
    pub(super) fn blocks(&self) -> Option<u64> {
        self.bytes.map(|bytes| bytes / BLOCK_BYTES)
    }
}
