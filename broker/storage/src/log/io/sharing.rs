//! Finds the part of a file that a backup shares, which removing the file does not free.

use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

use super::DiskFile;

const FS_IOC_FIEMAP: Opcode = opcode::read_write::<Request>(b'f', 11);
const FIEMAP_EXTENT_SHARED: u32 = 0x2000;
const EXTENTS_PER_CALL: usize = 32;

/// Linux's `struct fiemap`, without the extents that follow it.
#[repr(C)]
#[derive(Default)]
struct Request {
    start: u64,
    length: u64,
    flags: u32,
    mapped_extents: u32,
    extent_count: u32,
    reserved: u32,
}

/// Linux's `struct fiemap_extent`.
#[repr(C)]
#[derive(Default)]
struct Extent {
    logical: u64,
    physical: u64,
    length: u64,
    reserved64: [u64; 2],
    flags: u32,
    reserved: [u32; 3],
}

#[repr(C)]
struct Map {
    request: Request,
    extents: [Extent; EXTENTS_PER_CALL],
}

impl DiskFile {
    /// The bytes that another hard link, a snapshot or a reflink also has, as far as the filesystem tells.
    pub(crate) fn shared_bytes(&self) -> u64 {
        match rustix::fs::fstat(self) {
            Ok(file) if file.st_nlink > 1 => file.st_size as u64,
            _ => self.shared_extent_bytes(),
        }
    }

    /// The bytes that a snapshot or a reflink also has.
    pub(crate) fn shared_extent_bytes(&self) -> u64 {
        let (mut start, mut shared_bytes) = (0, 0);
        loop {
            let request = Request {
                start,
                length: u64::MAX,
                extent_count: EXTENTS_PER_CALL as u32,
                ..Request::default()
            };
            let mut map = Map { request, extents: Default::default() };
            // SAFETY: FS_IOC_FIEMAP updates a `struct fiemap` and at most `extent_count` extents after it, as `Map`
            // has.
            let update = unsafe { Updater::<FS_IOC_FIEMAP, Map>::new(&mut map) };
            // SAFETY: the call changes nothing but `map`, in which every bit pattern is valid.
            if unsafe { ioctl(self, update) }.is_err() {
                return shared_bytes;
            }
            let extents = map.extents.get(..map.request.mapped_extents as usize).unwrap_or(&map.extents);
            let shared = extents.iter().filter(|extent| extent.flags & FIEMAP_EXTENT_SHARED != 0);
            shared_bytes += shared.map(|extent| extent.length).sum::<u64>();
            match extents.last() {
                Some(last) if extents.len() == EXTENTS_PER_CALL => start = last.logical + last.length,
                _ => return shared_bytes,
            }
        }
    }
}
