//! Keeping XFS from allocating more than it is told to.
//!
//! It allocates far ahead of a file that grows, and keeps that where the file becomes longer without being
//! written. The accounts would never agree with the disk. A directory can have a hint for the files that will
//! be made in it, how much to allocate at once; with that, XFS allocates what is written and no more.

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
    allocated_at_once: u32,
    extents: u32,
    project: u32,
    copied_at_once: u32,
    padding: [u8; 8],
}

/// Whether a directory lies on XFS.
pub(super) fn is_below(directory: impl AsFd) -> Result<bool, Errno> {
    Ok(u64::try_from(fstatfs(directory)?.f_type) == Ok(XFS_SUPER_MAGIC))
}

/// From now on, files that are made in this directory, and in those that are made in it, are allocated block
/// by block.
pub(super) fn allocate_exactly(directory: impl AsFd) -> Result<(), Errno> {
    let descriptor = directory.as_fd().as_raw_fd();
    let mut hints = Hints::default();
    // SAFETY: the request writes a `struct fsxattr`.
    done(unsafe { libc::ioctl(descriptor, FS_IOC_FSGETXATTR, &raw mut hints) })?;
    if hints.flags & FS_XFLAG_EXTSZINHERIT != 0 {
        // Somebody has decided about it.
        return Ok(());
    }
    hints.flags |= FS_XFLAG_EXTSZINHERIT;
    hints.allocated_at_once = BLOCK_BYTES as u32;
    // SAFETY: the request reads a `struct fsxattr`.
    done(unsafe { libc::ioctl(descriptor, FS_IOC_FSSETXATTR, &raw const hints) })
}

fn done(answer: libc::c_int) -> Result<(), Errno> {
    match answer {
        0 => Ok(()),
        _ => Err(Errno::from_io_error(&std::io::Error::last_os_error()).unwrap_or(Errno::IO)),
    }
}
