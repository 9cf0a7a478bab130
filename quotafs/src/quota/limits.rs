//! The configurable limits.

use serde::{Deserialize, Serialize};

use super::BLOCK_BYTES;

/// The error returned when a quota is full.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WhenFull {
    /// `ENOSPC` ("No space left on device"), as returned by a full disk or an XFS project quota.
    #[default]
    Enospc,
    /// `EDQUOT` ("Disk quota exceeded"), as returned by an ext4 project quota.
    Edquot,
}

/// The handling of a write that exceeds the remaining space.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AtTheEdge {
    /// Write the blocks that fit and return a short count, as XFS and tmpfs do.
    #[default]
    Short,
    /// Fail the write without writing anything, as ext4 does.
    Whole,
}

/// The limits of a mount, or of a directory in it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// The byte limit, rounded down to whole blocks. With `None`, only the enclosing limits apply.
    pub bytes: Option<u64>,
    /// The maximum number of inodes.
    pub inodes: Option<u64>,
    /// The part of the byte limit that only root can use. `statfs` counts it as free space, but not as available
    /// space.
    pub reserved_bytes: u64,
    /// The error returned when the quota is full.
    pub when_full: WhenFull,
    /// The handling of a write that does not fit.
    pub at_the_edge: AtTheEdge,
}

/// Invalid limits.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LimitsError {
    /// The byte limit is below one block or above the maximum file offset.
    #[error("a quota of {0} bytes is invalid: allowed are 4KiB to {max} bytes (8 EiB less one block). To \
             fill a disk, set its quota to what is used", max = Limits::BYTES_MAX)]
    Bytes(u64),
    /// The inode limit is 0, but the root directory needs an inode.
    #[error("an inode quota of 0 cannot be: the root directory is an inode itself, so the least is 1")]
    Inodes,
    /// The reserve exceeds the quota.
    #[error("{reserved} bytes cannot be reserved of a quota of {bytes} bytes")]
    Reserved {
        /// The requested reserve.
        reserved: u64,
        /// The quota.
        bytes: u64,
    },
}

impl Limits {
    /// The largest allowed quota: the maximum file offset, rounded down to whole blocks.
    pub const BYTES_MAX: u64 = i64::MAX as u64 / BLOCK_BYTES * BLOCK_BYTES;

    /// Validates the limits.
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
