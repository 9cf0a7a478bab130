//! Reads a file's allocated extents from the backing filesystem.

use std::os::fd::{AsFd, AsRawFd};

use rustix::fs::{SeekFrom, Stat, fstat, seek};
use rustix::io::Errno;

use crate::quota::{BLOCK_BYTES, Extents, blocks_of};

/// `FS_IOC_FIEMAP`: see `linux/fs.h` and the kernel's `filesystems/fiemap.rst`.
const FS_IOC_FIEMAP: libc::Ioctl = 0xc020_660b_u32 as libc::Ioctl;
const FIEMAP_EXTENT_LAST: u32 = 0x1;
const EXTENTS_PER_CALL: usize = 64;

#[repr(C)]
struct Fiemap {
    start: u64,
    length: u64,
    flags: u32,
    mapped_extents: u32,
    extent_count: u32,
    reserved: u32,
    extents: [FiemapExtent; EXTENTS_PER_CALL],
}

#[repr(C)]
#[derive(Clone, Copy, Default)]
struct FiemapExtent {
    logical: u64,
    physical: u64,
    length: u64,
    reserved64: [u64; 2],
    flags: u32,
    reserved: [u32; 3],
}

/// The blocks that are allocated for an open file, preallocated ones included.
pub(crate) fn extents(file: impl AsFd) -> Result<Extents, Errno> {
    let stat = fstat(&file)?;
    if stat.st_blocks == 0 {
        return Ok(Extents::default());
    }
    match mapped(&file) {
        // Fall back to `SEEK_DATA`: tmpfs and some network filesystems do not support FIEMAP.
        Err(Errno::OPNOTSUPP | Errno::NOTTY | Errno::INVAL) => written(&file, &stat),
        extents => extents,
    }
}

fn mapped(file: impl AsFd) -> Result<Extents, Errno> {
    let mut found = Extents::default();
    let mut start = 0;
    loop {
        let mut map = Fiemap {
            start,
            length: u64::MAX - start,
            flags: 0,
            mapped_extents: 0,
            extent_count: EXTENTS_PER_CALL as u32,
            reserved: 0,
            extents: [FiemapExtent::default(); EXTENTS_PER_CALL],
        };
        // SAFETY: the ioctl reads and writes a `struct fiemap`, and `map` has room for `extent_count` extents.
        if unsafe { libc::ioctl(file.as_fd().as_raw_fd(), FS_IOC_FIEMAP, &raw mut map) } != 0 {
            return Err(Errno::from_io_error(&std::io::Error::last_os_error()).unwrap_or(Errno::IO));
        }

        for extent in map.extents.iter().take(map.mapped_extents as usize) {
            found.insert(blocks_of(extent.logical, extent.length));
            start = extent.logical.saturating_add(extent.length);
            if extent.flags & FIEMAP_EXTENT_LAST != 0 {
                return Ok(found);
            }
        }
        if map.mapped_extents == 0 {
            return Ok(found);
        }
    }
}

/// Finds a file's extents with `SEEK_DATA`, for filesystems without FIEMAP. If `st_blocks` counts more blocks than
/// were found, the extra ones are preallocated. Their position is unknown, so they are assumed to fill the first
/// holes.
fn written(file: impl AsFd, stat: &Stat) -> Result<Extents, Errno> {
    let mut found = Extents::default();
    let mut offset = 0;
    loop {
        let data = match seek(&file, SeekFrom::Data(offset)) {
            Err(Errno::NXIO) => break,
            data => data?,
        };
        offset = seek(&file, SeekFrom::Hole(data))?;
        found.insert(blocks_of(data, offset - data));
    }
    let allocated = u64::try_from(stat.st_blocks).unwrap_or(0) * 512 / BLOCK_BYTES;
    let mut beyond = allocated.saturating_sub(found.blocks());
    let holes: Vec<_> = found.missing(0..u64::MAX / BLOCK_BYTES).collect();
    for hole in holes {
        let part = hole.start..hole.end.min(hole.start + beyond);
        beyond -= found.insert(part);
    }
    Ok(found)
}
