//! Reading directories.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use rustix::fs::{FileType, Mode, OFlags, RawDir, SeekFrom, open, seek};

use super::handles::{Handle, Synchronous};
use super::inode::by_descriptor;
use super::{HandleId, InodeId, Result, Volume};

/// A name in a directory.
#[derive(Debug)]
pub struct DirectoryEntry<'a> {
    /// The name.
    pub name: &'a OsStr,
    /// Its inode's number.
    pub number: u64,
    /// Its type.
    pub kind: FileType,
    /// The offset of the next entry.
    pub next: u64,
}

impl Volume {
    /// Open a directory to read it.
    pub fn open_directory(&self, id: InodeId) -> Result<HandleId> {
        let inode = self.inode(id)?;
        let descriptor = inode.descriptor(&self.backing)?;
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let file = open(by_descriptor(&descriptor), flags, Mode::empty())?;
        Ok(self.handles.insert(Handle { inode, file, synchronous: Synchronous::Nothing }))
    }

    /// Passes each directory entry from `offset` on to `take`, until `take` returns false. `bytes` is the
    /// approximate size of the read buffer.
    pub fn read_directory(
        &self,
        handle: HandleId,
        offset: u64,
        bytes: usize,
        take: &mut dyn FnMut(&DirectoryEntry<'_>) -> Result<bool>,
    ) -> Result<()> {
        let handle = self.handles.get(handle)?;
        seek(&handle.file, SeekFrom::Start(offset))?;
        let mut buffer = Vec::with_capacity(bytes.clamp(1 << 10, 64 << 10));
        let mut entries = RawDir::new(&handle.file, buffer.spare_capacity_mut());
        while let Some(entry) = entries.next() {
            let entry = entry?;
            let number = self.backing.numbers.read().reported(entry.ino());
            let entry = DirectoryEntry {
                name: OsStr::from_bytes(entry.file_name().to_bytes()),
                number,
                kind: entry.file_type(),
                next: entry.next_entry_cookie(),
            };
            if !take(&entry)? {
                break;
            }
        }
        Ok(())
    }

    /// Releases a directory handle.
    pub fn release_directory(&self, handle: HandleId) {
        self.handles.remove(handle);
    }
}
