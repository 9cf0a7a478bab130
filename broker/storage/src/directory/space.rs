//! Decides whether a filesystem is full by querying its free space, never from an error message.

use std::path::Path;
use std::sync::LazyLock;

use rustix::fs::{FsWord, Mode, OFlags, StatFs};
use rustix::io::Errno;

use super::Event;
use crate::FileError;
use crate::log::io;

/// The safety margin for deciding that a disk is full. A disk counts as full if it has less free space than the
/// operation needs plus this margin, because filesystems reject writes before they report zero free bytes: ext4
/// rejects a large write entirely, and XFS reserves blocks for its own metadata.
pub(super) const MARGIN_BYTES: u64 = 1024 * 1024;

/// A filesystem with fewer free inodes than this counts as out of inodes. The count may not read zero after a
/// failure, because the failed operation frees the inodes that it had already allocated.
pub(super) const INODES_MIN: u64 = 16;

const EXT4_SUPER_MAGIC: FsWord = 0xEF53;
const FUSE_SUPER_MAGIC: FsWord = 0x6573_5546;
const BTRFS_SUPER_MAGIC: FsWord = 0x9123_683E;
const ZFS_SUPER_MAGIC: FsWord = 0x2FC1_2FC1;
/// The cap on the blocks that ext4 keeps for internal use (2% of all blocks), which not even root can allocate.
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
    pub(super) fn of(path: &Path) -> Result<Self, FileError> {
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
        Ok(Self::seen_by(&stat, *IS_ROOT))
    }

    fn seen_by(stat: &StatFs, is_root: bool) -> Self {
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize as u64);
        let root_blocks = match stat.f_type {
            EXT4_SUPER_MAGIC => {
                stat.f_bfree.saturating_sub((stat.f_blocks / 50).min(EXT4_INTERNAL_BLOCKS_MAX))
            }
            FUSE_SUPER_MAGIC => stat.f_bfree,
            _ => 0,
        };
        Self {
            total_bytes: bytes(stat.f_blocks),
            usable_bytes: bytes(stat.f_bavail),
            writable_bytes: bytes(if is_root { root_blocks.max(stat.f_bavail) } else { stat.f_bavail }),
            privileged_bytes: bytes(stat.f_bfree.saturating_sub(stat.f_bavail)),
            block_bytes: bytes(1),
            total_inodes: stat.f_files,
            free_inodes: (stat.f_files > 0).then_some(stat.f_ffree),
            kind: stat.f_type,
        }
    }

    /// Whether an operation that needs `needed_bytes` may fail for lack of space.
    pub(super) fn lacks(&self, needed_bytes: u64) -> bool {
        self.lacks_inodes() || self.writable_bytes < needed_bytes.saturating_add(MARGIN_BYTES)
    }

    pub(super) fn lacks_inodes(&self) -> bool {
        self.free_inodes.is_some_and(|free| free < INODES_MIN)
    }

    /// Whether truncating a file frees the truncated blocks. This is false on Btrfs, which keeps a whole extent (up
    /// to 128 MiB) allocated while any part of it is in use.
    pub(super) fn frees_on_truncation(&self) -> bool {
        self.kind != BTRFS_SUPER_MAGIC
    }

    /// Whether `self` and `other` may share free space despite different device numbers, as Btrfs subvolumes and ZFS
    /// datasets can.
    pub(super) fn may_share_pool_with(&self, other: &Self) -> bool {
        self.kind == other.kind && [BTRFS_SUPER_MAGIC, ZFS_SUPER_MAGIC].contains(&self.kind)
    }

    /// Syncs the filesystem if it is Btrfs, so that `statfs` reflects recently freed space. Btrfs updates its figures
    /// only when it commits a transaction.
    pub(super) fn publish_freed(&self, path: &Path) {
        if self.kind == BTRFS_SUPER_MAGIC
            && let Ok(directory) = rustix::fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())
        {
            // Ignore `syncfs` errors, which may concern any file on the filesystem. Each log sees its own errors
            // at its next fsync.
            let _ = rustix::fs::syncfs(directory);
        }
    }

    /// Whether an ENOSPC error is consistent with this free space measurement. Blocks reserved for root are not
    /// counted as free, because even root may be unable to use them. The result is always true on Btrfs, which can
    /// run out of metadata space while it reports free space for data.
    fn explains_enospc(&self, needed_bytes: u64) -> bool {
        self.kind == BTRFS_SUPER_MAGIC || self.usable_bytes < needed_bytes.saturating_add(MARGIN_BYTES)
    }
}

/// Classifies a failed operation as a full disk or a disk failure, based on the filesystem's current free space.
///
/// Only an operation that allocates space can fail for lack of space, so a failed read or removal indicates a broken
/// disk even if that disk is also full. A failed sync always counts as a disk failure, because the kernel may have
/// discarded the data that it could not write.
pub(super) fn event_of(error: &FileError, space: Result<Space, FileError>) -> Event {
    let errno = Errno::from_io_error(&error.source);
    let takes_space = error.needed_bytes > 0 || errno == Some(Errno::NOSPC);
    match (errno, space) {
        _ if error.operation == io::SYNC => Event::Failed,
        (Some(Errno::DQUOT), _) => Event::NoSpace,
        (Some(Errno::ROFS), _) => Event::Failed,
        (Some(Errno::NOSPC), Ok(space)) if space.explains_enospc(error.needed_bytes) => Event::NoSpace,
        (_, Ok(space)) if takes_space && space.lacks(error.needed_bytes) => Event::NoSpace,
        _ => Event::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(
        operation: &'static str,
        errno: Errno,
        needed_bytes: u64,
        usable_bytes: u64,
        inodes: u64,
    ) -> Event {
        let error = FileError { operation, path: "log".into(), source: errno.into(), needed_bytes };
        event_of(
            &error,
            Ok(Space {
                total_bytes: 1 << 30,
                usable_bytes,
                writable_bytes: usable_bytes,
                free_inodes: Some(inodes),
                ..Space::default()
            }),
        )
    }

    #[test]
    fn a_full_filesystem_saturates_and_anything_else_is_a_failure() {
        const MIB: u64 = 1024 * 1024;
        let roomy = 100 * MIB;
        for (operation, errno, needed_bytes, usable_bytes, inodes, expected) in [
            ("write to", Errno::NOSPC, 4096, 0, 9, Event::NoSpace),
            // This counts as a full disk: ext4 rejects an entire 1 MiB write when only 0.7 MiB are free.
            ("write to", Errno::NOSPC, MIB, 7 * MIB / 10, 9, Event::NoSpace),
            ("write to", Errno::NOSPC, 4096, roomy, 99, Event::Failed),
            ("create", Errno::NOSPC, 4096, roomy, 0, Event::NoSpace),
            ("create", Errno::NOSPC, 4096, roomy, 2, Event::NoSpace),
            ("write to", Errno::DQUOT, 4096, roomy, 9, Event::NoSpace),
            ("write to", Errno::IO, 4096, 0, 9, Event::NoSpace),
            ("write to", Errno::IO, 4096, roomy, 99, Event::Failed),
            ("read", Errno::IO, 0, 0, 9, Event::Failed),
            ("sync", Errno::IO, 0, 0, 9, Event::Failed),
            ("sync", Errno::NOSPC, 0, 0, 9, Event::Failed),
            ("write to", Errno::ROFS, 4096, 0, 9, Event::Failed),
        ] {
            let found = event(operation, errno, needed_bytes, usable_bytes, inodes);
            assert_eq!(
                found, expected,
                "{operation} {errno:?}, {usable_bytes} bytes and {inodes} inodes free"
            );
        }
    }
}
