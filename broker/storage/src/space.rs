//! Decides whether a filesystem is full by querying its free space, never from an error message.

use std::path::Path;
use std::sync::LazyLock;

use rustix::fs::{FsWord, StatFs};
use rustix::io::Errno;

use crate::FileError;
use crate::file::SYNC;

/// The safety margin for deciding that a disk is full. A disk counts as full if it has less free space than the
/// operation needs plus this margin, because filesystems reject writes before they report zero free bytes: ext4
/// rejects a large write entirely, and XFS reserves blocks for its own metadata.
pub(crate) const MARGIN_BYTES: u64 = 1024 * 1024;

/// A filesystem with fewer free inodes than this counts as out of inodes. The count may not read zero after a
/// failure, because the failed operation frees the inodes that it had already allocated.
pub(crate) const INODES_MIN: u64 = 16;

const EXT4_SUPER_MAGIC: FsWord = 0xEF53;
const FUSE_SUPER_MAGIC: FsWord = 0x6573_5546;
const BTRFS_SUPER_MAGIC: FsWord = 0x9123_683E;
const XFS_SUPER_MAGIC: FsWord = 0x5846_5342;
const ZFS_SUPER_MAGIC: FsWord = 0x2FC1_2FC1;
/// The usual cap on the blocks that ext4 keeps for internal use (2% of all blocks), which not even root can allocate.
const EXT4_INTERNAL_BLOCKS_MAX: u64 = 4096;

/// Whether this process runs as the host's root user. False for the root user of a rootless container.
static IS_ROOT: LazyLock<bool> = LazyLock::new(|| {
    let maps_root = |map: String| map.lines().any(|line| line.split_whitespace().take(2).eq(["0", "0"]));
    rustix::process::geteuid().is_root()
        && std::fs::read_to_string("/proc/self/uid_map").map_or(true, maps_root)
});

/// The space available to the broker on a filesystem.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Space {
    pub(crate) total_bytes: u64,
    /// The free bytes that `df` shows as available.
    pub(crate) usable_bytes: u64,
    /// The free bytes that this process can allocate. For root, this includes the filesystem's reserved blocks.
    pub(crate) writable_bytes: u64,
    /// The free space that only a privileged user can allocate.
    pub(crate) privileged_bytes: u64,
    /// The unit of allocation.
    pub(crate) block_bytes: u64,
    pub(crate) total_inodes: u64,
    /// The number of free inodes, or `None` if the filesystem has no fixed number of inodes.
    pub(crate) free_inodes: Option<u64>,
    kind: FsWord,
}

impl Space {
    /// Queries the filesystem that holds `path`.
    pub(crate) fn of(path: &Path) -> Result<Self, FileError> {
        if let Some(environment) = crate::simulation::current() {
            let (usable_bytes, free_inodes) = environment.free_space(path);
            return Ok(Self {
                total_bytes: usable_bytes,
                usable_bytes,
                writable_bytes: usable_bytes,
                total_inodes: free_inodes,
                free_inodes: Some(free_inodes),
                ..Self::default()
            });
        }
        let stat = rustix::fs::statfs(path);
        let stat = stat.map_err(|errno| FileError::of("ask for the free space of", path)(errno.into()))?;
        Ok(Self::with_writable(&stat, writable_blocks(path, &stat)))
    }

    fn with_writable(stat: &StatFs, writable_blocks: u64) -> Self {
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize as u64);
        Self {
            total_bytes: bytes(stat.f_blocks),
            usable_bytes: bytes(stat.f_bavail),
            writable_bytes: bytes(writable_blocks),
            privileged_bytes: bytes(stat.f_bfree.saturating_sub(stat.f_bavail)),
            block_bytes: bytes(1),
            total_inodes: stat.f_files,
            free_inodes: (stat.f_files > 0).then_some(stat.f_ffree),
            kind: stat.f_type,
        }
    }

    /// Whether an operation that needs `needed_bytes` may fail for lack of space.
    pub(crate) fn lacks(&self, needed_bytes: u64) -> bool {
        self.lacks_inodes() || self.writable_bytes < needed_bytes.saturating_add(MARGIN_BYTES)
    }

    pub(crate) fn lacks_inodes(&self) -> bool {
        self.free_inodes.is_some_and(|free| free < INODES_MIN)
    }

    /// Whether this space, measured after a write was refused, has at least `bytes` that the process cannot get.
    /// Btrfs also refuses writes when only its space for metadata has run out.
    pub(crate) fn overstates(&self, bytes: u64) -> bool {
        self.writable_bytes >= bytes && !self.lacks_inodes() && self.kind != BTRFS_SUPER_MAGIC
    }

    /// Whether truncating a file frees the truncated blocks. This is false on Btrfs, which keeps a whole extent (up
    /// to 128 MiB) allocated while any part of it is in use.
    pub(crate) fn frees_on_truncation(&self) -> bool {
        self.kind != BTRFS_SUPER_MAGIC
    }

    /// Whether `self` and `other` may share free space despite different device numbers, as Btrfs subvolumes and ZFS
    /// datasets can.
    pub(crate) fn may_share_pool_with(&self, other: &Self) -> bool {
        self.kind == other.kind && [BTRFS_SUPER_MAGIC, ZFS_SUPER_MAGIC].contains(&self.kind)
    }

    /// Whether overwriting a file takes new blocks.
    pub(crate) fn copies_on_write(&self) -> bool {
        [BTRFS_SUPER_MAGIC, ZFS_SUPER_MAGIC].contains(&self.kind)
    }

    /// Whether a snapshot or a reflink can share a file's blocks, and the filesystem reports that.
    pub(crate) fn reports_shared_extents(&self) -> bool {
        [BTRFS_SUPER_MAGIC, XFS_SUPER_MAGIC].contains(&self.kind)
    }

    /// Whether `statfs` shows no freed space before the filesystem is synced. Btrfs updates its figures only when it
    /// commits a transaction.
    pub(crate) fn counts_at_commit(&self) -> bool {
        self.kind == BTRFS_SUPER_MAGIC
    }

    /// Whether removed files may keep their blocks until the filesystem is synced. XFS frees them in the background.
    pub(crate) fn frees_in_background(&self) -> bool {
        self.kind == XFS_SUPER_MAGIC
    }

    /// Whether this free space explains why an operation failed. Otherwise the disk has failed.
    ///
    /// Only an operation that allocates space can fail for lack of it, so a failed read or removal indicates a broken
    /// disk even if that disk is also full. So does a failed sync, because the kernel may have discarded the data that
    /// it could not write.
    pub(crate) fn explains(&self, error: &FileError) -> bool {
        match Errno::from_io_error(&error.source) {
            _ if error.operation == SYNC => false,
            Some(Errno::DQUOT) => true,
            Some(Errno::ROFS | Errno::FBIG | Errno::MFILE | Errno::NFILE | Errno::NOENT) => false,
            Some(Errno::NOSPC) => self.explains_enospc(error.needed_bytes) || self.lacks(error.needed_bytes),
            _ => error.needed_bytes > 0 && self.lacks(error.needed_bytes),
        }
    }

    /// Whether an ENOSPC error is consistent with this free space measurement. Blocks reserved for root are not
    /// counted as free, because even root may be unable to use them. The result is always true on Btrfs, which can
    /// run out of metadata space while it reports free space for data.
    fn explains_enospc(&self, needed_bytes: u64) -> bool {
        self.kind == BTRFS_SUPER_MAGIC || self.usable_bytes < needed_bytes.saturating_add(MARGIN_BYTES)
    }
}

/// The free blocks that this process can allocate on the filesystem that holds `path`.
fn writable_blocks(path: &Path, stat: &StatFs) -> u64 {
    if !*IS_ROOT {
        return stat.f_bavail;
    }
    let root_blocks = match stat.f_type {
        EXT4_SUPER_MAGIC => {
            let usual_blocks = (stat.f_blocks / 50).min(EXT4_INTERNAL_BLOCKS_MAX);
            stat.f_bfree.saturating_sub(ext4_internal_blocks(path).unwrap_or(usual_blocks))
        }
        FUSE_SUPER_MAGIC => stat.f_bfree,
        _ => 0,
    };
    root_blocks.max(stat.f_bavail)
}

/// The blocks that this ext4 filesystem keeps for internal use. They depend on the kernel, and can be tuned.
fn ext4_internal_blocks(path: &Path) -> Option<u64> {
    let device = rustix::fs::stat(path).ok()?.st_dev;
    let link = format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
    let block_device = std::fs::read_link(link).ok()?;
    let setting = Path::new("/sys/fs/ext4").join(block_device.file_name()?).join("reserved_clusters");
    std::fs::read_to_string(setting).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_full(
        operation: &'static str,
        errno: Errno,
        needed_bytes: u64,
        usable_bytes: u64,
        inodes: u64,
    ) -> bool {
        let error = FileError { operation, path: "log".into(), source: errno.into(), needed_bytes };
        let space = Space {
            total_bytes: 1 << 30,
            usable_bytes,
            writable_bytes: usable_bytes,
            free_inodes: Some(inodes),
            ..Space::default()
        };
        space.explains(&error)
    }

    #[test]
    fn a_full_filesystem_saturates_and_anything_else_is_a_failure() {
        const MIB: u64 = 1024 * 1024;
        let roomy = 100 * MIB;
        for (operation, errno, needed_bytes, usable_bytes, inodes, expected) in [
            ("write to", Errno::NOSPC, 4096, 0, 9, true),
            // This counts as a full disk: ext4 rejects an entire 1 MiB write when only 0.7 MiB are free.
            ("write to", Errno::NOSPC, MIB, 7 * MIB / 10, 9, true),
            ("write to", Errno::NOSPC, 4096, roomy, 99, false),
            ("create", Errno::NOSPC, 4096, roomy, 0, true),
            ("create", Errno::NOSPC, 4096, roomy, 2, true),
            ("write to", Errno::DQUOT, 4096, roomy, 9, true),
            ("write to", Errno::IO, 4096, 0, 9, true),
            ("write to", Errno::IO, 4096, roomy, 99, false),
            ("read", Errno::IO, 0, 0, 9, false),
            ("sync", Errno::IO, 0, 0, 9, false),
            ("sync", Errno::NOSPC, 0, 0, 9, false),
            ("write to", Errno::ROFS, 4096, 0, 9, false),
            ("write to", Errno::FBIG, 4096, 0, 9, false),
        ] {
            let found = is_full(operation, errno, needed_bytes, usable_bytes, inodes);
            assert_eq!(
                found, expected,
                "{operation} {errno:?}, {usable_bytes} bytes and {inodes} inodes free"
            );
        }
    }
}
