//! Queries which of a file's pages are in the page cache.

use std::ops::Range;
use std::os::fd::{AsRawFd as _, BorrowedFd};

use nix::libc;
use nix::sys::statfs::{BTRFS_SUPER_MAGIC, EXT4_SUPER_MAGIC, FsType, TMPFS_MAGIC, fstatfs};

/// `cachestat(2)`, since Linux 6.5.
const SYS_CACHESTAT: libc::c_long = 451;
const XFS_SUPER_MAGIC: FsType = FsType(0x5846_5342);

/// Whether page cache tracking works for this file. It needs `cachestat` and a local filesystem, because files on
/// FUSE or network filesystems can change without the kernel noticing.
pub(crate) fn is_observable(file: BorrowedFd<'_>) -> bool {
    let local = [EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC, TMPFS_MAGIC];
    cached_pages(file, 0..1).is_some() && fstatfs(file).is_ok_and(|it| local.contains(&it.filesystem_type()))
}

/// Whether all of `bytes` are cached. It does no I/O.
pub(super) fn is_cached(file: BorrowedFd<'_>, bytes: Range<u64>) -> bool {
    if bytes.is_empty() {
        return true;
    }
    let page_bytes = rustix::param::page_size() as u64;
    let pages = bytes.end.div_ceil(page_bytes) - bytes.start / page_bytes;
    cached_pages(file, bytes) == Some(pages)
}

fn cached_pages(file: BorrowedFd<'_>, bytes: Range<u64>) -> Option<u64> {
    let range: [u64; 2] = [bytes.start, bytes.end - bytes.start];
    let mut counts = [0_u64; 5];
    // SAFETY: The arrays have the layouts of `struct cachestat_range` and `struct cachestat`, and outlive the
    // call, which only reads the first and writes the second.
    let result =
        unsafe { libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut counts, 0) };
    let [cached, ..] = counts;
    (result == 0).then_some(cached)
}
