//! Copies files on the backing filesystem with their holes and preallocated space.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::measure;
use crate::quota::BLOCK_BYTES;

/// Copy a file into an empty one, which then takes the same space.
pub(crate) fn copy_sparse(mut from: &File, mut to: &File) -> io::Result<()> {
    let size = from.metadata()?.len();
    to.set_len(size)?;
    for run in measure::extents(from)?.runs() {
        let (start, end) = (run.start * BLOCK_BYTES, run.end * BLOCK_BYTES);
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
