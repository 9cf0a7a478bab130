//! Turns off XFS's speculative preallocation.
//!
//! XFS allocates far beyond the end of a growing file, and keeps those blocks if the file is then extended without
//! being written. The quota accounting would then not match the disk. We therefore set an inheritable extent size
//! hint of one block, which makes XFS allocate only what is written.

use std::os::fd::{AsFd, AsRawFd};

use rustix::fs::fstatfs;
use rustix::io::Errno;

use crate::quota::BLOCK_BYTES;

/// `XFS_SUPER_MAGIC`, `FS_IOC_FSGETXATTR` and others: see `linux/magic.h` and `linux/fs.h`.
const XFS_SUPER_MAGIC: u64 = 0x5846_5342;
const FS_IOC_FSGETXATTR: libc::Ioctl = 0x801c_581f_u32 as libc::Ioctl;
const FS_IOC_FSSETXATTR: libc::Ioctl = 0x401c_5820_u32 as libc::Ioctl;
const FS_XFLAG_EXTSZINHERIT: u32 = 0x1000;

/// `struct fsxattr`.
#[repr(C)]
#[derive(Default)]
struct Hints {
    flags: u32,
    extent_size: u32,
    extents: u32,
    project: u32,
    cow_extent_size: u32,
    padding: [u8; 8],
}

/// Whether a directory lies on XFS.
pub(super) fn is_xfs(directory: impl AsFd) -> Result<bool, Errno> {
    Ok(u64::try_from(fstatfs(directory)?.f_type) == Ok(XFS_SUPER_MAGIC))
}

/// Sets an extent size hint of one block, which new files and subdirectories inherit.
pub(super) fn allocate_exactly(directory: impl AsFd) -> Result<(), Errno> {
    let descriptor = directory.as_fd().as_raw_fd();
    let mut hints = Hints::default();
    // SAFETY: the ioctl writes a `struct fsxattr`, and `Hints` has the same layout.
    check_ioctl(unsafe { libc::ioctl(descriptor, FS_IOC_FSGETXATTR, &raw mut hints) })?;
    if hints.flags & FS_XFLAG_EXTSZINHERIT != 0 {
        // Keep an existing hint.
        return Ok(());
    }
    hints.flags |= FS_XFLAG_EXTSZINHERIT;
    hints.extent_size = BLOCK_BYTES as u32;
    // SAFETY: the ioctl reads a `struct fsxattr`, and `Hints` has the same layout.
    check_ioctl(unsafe { libc::ioctl(descriptor, FS_IOC_FSSETXATTR, &raw const hints) })
}

fn check_ioctl(result: libc::c_int) -> Result<(), Errno> {
    match result {
        0 => Ok(()),
        _ => Err(Errno::from_io_error(&std::io::Error::last_os_error()).unwrap_or(Errno::IO)),
    }
}
