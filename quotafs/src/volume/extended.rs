//! Extended attributes, POSIX ACLs among them.

use std::ffi::OsStr;

use rustix::buffer::spare_capacity;
use rustix::fs::{XattrFlags, getxattr, listxattr, removexattr, setxattr};
use rustix::io::Errno;

use super::inode::by_descriptor;
use super::limits::LIMITS_ATTRIBUTE;
use super::{InodeId, Result, Volume};

/// Linux's size limit for an extended attribute's value and for the list of names (`XATTR_SIZE_MAX`).
const SIZE_MAX: usize = 64 << 10;

impl Volume {
    /// The value of an extended attribute.
    pub fn extended(&self, id: InodeId, name: &OsStr) -> Result<Vec<u8>> {
        reject_if_hidden(name, Errno::NODATA)?;
        let descriptor = self.inode(id)?.descriptor(&self.backing)?;
        let mut value = Vec::with_capacity(SIZE_MAX);
        getxattr(by_descriptor(&descriptor), name, spare_capacity(&mut value))?;
        Ok(value)
    }

    /// The names of all extended attributes, each NUL-terminated.
    pub fn extended_names(&self, id: InodeId) -> Result<Vec<u8>> {
        let descriptor = self.inode(id)?.descriptor(&self.backing)?;
        let mut names = Vec::with_capacity(SIZE_MAX);
        listxattr(by_descriptor(&descriptor), spare_capacity(&mut names))?;
        let shown = names.split_inclusive(|byte| *byte == 0);
        Ok(shown
            .filter(|name| name.strip_suffix(b"\0") != Some(LIMITS_ATTRIBUTE.as_bytes()))
            .flatten()
            .copied()
            .collect())
    }

    /// Set an extended attribute.
    pub fn set_extended(&self, id: InodeId, name: &OsStr, value: &[u8], flags: i32) -> Result<()> {
        reject_if_hidden(name, Errno::PERM)?;
        let inode = self.inode(id)?;
        self.before_attributes(&inode)?;
        let descriptor = inode.descriptor(&self.backing)?;
        setxattr(by_descriptor(&descriptor), name, value, XattrFlags::from_bits_retain(flags.cast_unsigned()))
    }

    /// Remove an extended attribute.
    pub fn remove_extended(&self, id: InodeId, name: &OsStr) -> Result<()> {
        reject_if_hidden(name, Errno::NODATA)?;
        let inode = self.inode(id)?;
        self.before_attributes(&inode)?;
        let descriptor = inode.descriptor(&self.backing)?;
        removexattr(by_descriptor(&descriptor), name)
    }
}

/// Hides the attribute that stores a directory's limits from programs in the mount.
fn reject_if_hidden(name: &OsStr, errno: Errno) -> Result<()> {
    if name == LIMITS_ATTRIBUTE { Err(errno) } else { Ok(()) }
}
