//! Helpers for copying on the backing filesystem that preserve holes, preallocated space and directory quotas.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use rustix::fs::{FallocateFlags, XattrFlags, fallocate, getxattr, setxattr};
use rustix::io::Errno;

use super::{LIMITS_ATTRIBUTE, measure};
use crate::quota::BLOCK_BYTES;

/// Copies a file into an empty one, preserving holes and preallocated blocks so that the copy uses the same amount of
/// space.
pub(crate) fn copy_sparse(mut from: &File, mut to: &File) -> io::Result<()> {
    let size = from.metadata()?.len();
    to.set_len(size)?;
    for run in measure::extents(from)?.runs() {
        let start = run.start * BLOCK_BYTES;
        let end = run.end * BLOCK_BYTES;
        from.seek(SeekFrom::Start(start))?;
        to.seek(SeekFrom::Start(start))?;
        io::copy(&mut from.take(end.min(size).saturating_sub(start)), &mut to)?;
        let beyond = start.max(size.next_multiple_of(BLOCK_BYTES));
        if beyond < end {
            match fallocate(to, FallocateFlags::KEEP_SIZE, beyond, end - beyond) {
                Ok(()) | Err(Errno::OPNOTSUPP) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
    }
    Ok(())
}

/// Reads the raw extended attribute that stores a directory's quota, if it has one.
pub(crate) fn read_limits(directory: &Path) -> Option<Vec<u8>> {
    let mut limits = [0; 1024];
    let length = getxattr(directory, LIMITS_ATTRIBUTE, &mut limits[..]).ok()?;
    limits.get(..length).map(<[u8]>::to_vec)
}

/// Give a directory the quota from [`read_limits`].
pub(crate) fn copy_limits(limits: Option<&[u8]>, to: &Path) -> io::Result<()> {
    limits.map_or(Ok(()), |limits| Ok(setxattr(to, LIMITS_ATTRIBUTE, limits, XattrFlags::empty())?))
}
