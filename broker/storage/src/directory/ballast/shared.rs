//! Writes the ballast anew when a snapshot or a reflink shares its blocks, because releasing it would free nothing.

use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

use crate::FileError;
use crate::directory::health::{is_from_disk, retrying};
use crate::directory::{LogDirectory, State};
use crate::log::io::{self, DiskFile};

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

/// Whether the filesystem reports that another file has some of the same blocks.
fn has_shared_extent(file: &DiskFile) -> bool {
    let mut start = 0;
    loop {
        let request =
            Request { start, length: u64::MAX, extent_count: EXTENTS_PER_CALL as u32, ..Request::default() };
        let mut map = Map { request, extents: Default::default() };
        // SAFETY: FS_IOC_FIEMAP updates a `struct fiemap` and at most `extent_count` extents after it, as `Map` has.
        let update = unsafe { Updater::<FS_IOC_FIEMAP, Map>::new(&mut map) };
        // SAFETY: the call changes nothing but `map`, in which every bit pattern is valid.
        if unsafe { ioctl(file, update) }.is_err() {
            return false;
        }
        let extents = map.extents.get(..map.request.mapped_extents as usize).unwrap_or(&map.extents);
        if extents.iter().any(|extent| extent.flags & FIEMAP_EXTENT_SHARED != 0) {
            return true;
        }
        match extents.last() {
            Some(last) if extents.len() == EXTENTS_PER_CALL => start = last.logical + last.length,
            _ => return false,
        }
    }
}

impl LogDirectory {
    /// Replaces an online directory's ballast if its blocks are shared. Without room for that the directory is
    /// saturated, and the space that is left becomes its reserve.
    pub(crate) fn unshare_ballast(&self) {
        if self.state() != State::Online || !self.last_space().reports_shared_extents() {
            return;
        }
        let is_shared =
            || DiskFile::open_read_only(self.ballast.path()).is_ok_and(|it| has_shared_extent(&it));
        if !self.stall.activity.track(is_shared) {
            return;
        }
        let changing = self.changing();
        if self.state() != State::Online {
            return;
        }
        let path = self.path.display();
        tracing::info!(%path, "a snapshot or a reflink shares the ballast's blocks; writing it anew");
        let replaced = self.stall.activity.track(|| retrying(|| self.replace_ballast()));
        drop(changing);
        match replaced {
            Err(error) if error.has_lacked_space() => {
                self.saturate(
                    "a snapshot shares its ballast's blocks, and there is no room for another ballast",
                );
            }
            Err(error) if is_from_disk(&error) => self.handle_error(&error),
            // `repair_files` writes a ballast that is missing.
            Ok(()) | Err(_) => {}
        }
    }

    fn replace_ballast(&self) -> Result<(), FileError> {
        io::remove(&self.ballast.path())?;
        // `fit_ballast` scales it as far as there is room.
        self.ballast.hold(self.ballast.size_bytes)
    }
}
