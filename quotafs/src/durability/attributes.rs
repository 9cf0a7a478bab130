//! Saves the last synced owner, permissions, timestamps and extended attributes of each changed inode, so that a
//! power loss can restore them.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ffi::{OsStr, OsString};
use std::hash::{Hash as _, Hasher};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::buffer::spare_capacity;
use rustix::fs::{
    AtFlags, FileType, Gid, Mode, Stat, Timespec, Timestamps, Uid, XattrFlags, chmod, chownat, fstat,
    getxattr, listxattr, removexattr, setxattr, utimensat,
};
use rustix::io::Errno;

use super::Pin;
use crate::volume::signed_nanoseconds;
use crate::volume::{InodeId, LIMITS_ATTRIBUTE, by_descriptor};

/// Linux's size limit for an extended attribute's value and for the list of names (`XATTR_SIZE_MAX`).
const EXTENDED_BYTES_MAX: usize = 64 << 10;

/// The last synced attributes of each changed inode. An absent inode has no unsynced attributes.
#[derive(Debug, Default)]
pub(crate) struct Attributes {
    unsynced: Mutex<HashMap<InodeId, Unsynced>>,
}

#[derive(Debug)]
pub(crate) struct Unsynced {
    inode: Pin,
    durable: SavedAttributes,
}

/// The attributes of an inode that can be set, apart from its length.
#[derive(Debug)]
pub(crate) struct SavedAttributes {
    stat: Stat,
    extended: HashMap<OsString, Vec<u8>>,
}

impl Attributes {
    /// Saves an inode's durable attributes before they change. It must also be called before writing to a file or
    /// changing a directory's entries, because these update the timestamps.
    pub(crate) fn change(
        &self,
        id: InodeId,
        inode: impl FnOnce() -> Result<Arc<OwnedFd>, Errno>,
    ) -> Result<(), Errno> {
        if let Entry::Vacant(unknown) = self.unsynced.lock().entry(id) {
            let inode = inode()?;
            unknown.insert(Unsynced { durable: SavedAttributes::of(&inode)?, inode: Pin::new(inode) });
        }
        Ok(())
    }

    /// Removes an inode's saved attributes at the start of a sync.
    pub(crate) fn take(&self, id: InodeId) -> Option<Unsynced> {
        self.unsynced.lock().remove(&id)
    }

    /// Undoes [`take`](Self::take) after a failed sync.
    pub(crate) fn put_back(&self, id: InodeId, unsynced: Option<Unsynced>) {
        if let Some(older) = unsynced {
            self.unsynced.lock().insert(id, older);
        }
    }

    /// Removes and returns all tracked inodes, each with its last synced attributes.
    pub(super) fn take_all(&self) -> Vec<(Pin, SavedAttributes)> {
        self.unsynced.lock().drain().map(|(_, unsynced)| (unsynced.inode, unsynced.durable)).collect()
    }

    /// Drops the inodes that the predicate rejects.
    pub(crate) fn retain(&self, is_live: impl Fn(InodeId) -> bool) {
        self.unsynced.lock().retain(|id, _| is_live(*id));
    }

    /// Visits every inode with an unsynced owner, mode or extended attribute. Timestamps are ignored, because
    /// every operation changes them.
    pub(super) fn changed(&self, mut each: impl FnMut(InodeId, &OwnedFd)) -> Result<(), Errno> {
        for (id, Unsynced { inode, durable }) in self.unsynced.lock().iter() {
            let inode = inode.get()?;
            if !SavedAttributes::of(&inode)?.eq_ignoring_times(durable) {
                each(*id, &inode);
            }
        }
        Ok(())
    }

    /// At a power loss, makes the current attributes durable for the inodes that `survives` selects.
    pub(crate) fn keep(&self, survives: impl Fn(&OwnedFd) -> bool) -> Result<(), Errno> {
        for Unsynced { inode, durable } in self.unsynced.lock().values_mut() {
            let inode = inode.get()?;
            if survives(&inode) {
                *durable = SavedAttributes::of(&inode)?;
            }
        }
        Ok(())
    }

    /// Restores the last synced attributes. Call it again after any step that changes timestamps.
    pub(crate) fn restore(&self) -> Result<(), Errno> {
        self.unsynced
            .lock()
            .values()
            .try_for_each(|unsynced| unsynced.durable.restore(&*unsynced.inode.get()?))
    }

    pub(crate) fn clear(&self) {
        self.unsynced.lock().clear();
    }
}

impl SavedAttributes {
    /// Reads an inode's attributes. The inode may be unlinked.
    pub(crate) fn of(inode: &OwnedFd) -> Result<Self, Errno> {
        Ok(Self { stat: fstat(inode)?, extended: extended(inode)? })
    }

    pub(super) fn hash_without_times(&self, hasher: &mut impl Hasher) {
        (self.stat.st_uid, self.stat.st_gid, self.stat.st_mode, BTreeMap::from_iter(&self.extended))
            .hash(hasher);
    }

    pub(super) fn eq_ignoring_times(&self, other: &Self) -> bool {
        let owner_and_mode = |stat: &Stat| (stat.st_uid, stat.st_gid, stat.st_mode);
        owner_and_mode(&self.stat) == owner_and_mode(&other.stat) && self.extended == other.extended
    }

    /// Applies these attributes to an inode.
    pub(crate) fn restore(&self, inode: &OwnedFd) -> Result<(), Errno> {
        let path = by_descriptor(inode);
        let now = Self::of(inode)?;
        if !now.eq_ignoring_times(self) {
            let uid = Uid::from_raw(self.stat.st_uid);
            let gid = Gid::from_raw(self.stat.st_gid);
            chownat(inode, OsStr::new(""), Some(uid), Some(gid), AtFlags::EMPTY_PATH)?;
            if FileType::from_raw_mode(self.stat.st_mode) != FileType::Symlink {
                // Restore the mode after the owner, because `chown` clears the setuid and setgid bits.
                chmod(&path, Mode::from_raw_mode(self.stat.st_mode))?;
            }
            // Restore the extended attributes after the mode, because they include the ACL, which `chmod` modifies.
            for name in now.extended.keys().filter(|name| !self.extended.contains_key(*name)) {
                removexattr(&path, name.as_os_str())?;
            }
            for (name, value) in &self.extended {
                setxattr(&path, name.as_os_str(), value, XattrFlags::empty())?;
            }
        }

        let time =
            |seconds, nanoseconds| Timespec { tv_sec: seconds, tv_nsec: signed_nanoseconds(nanoseconds) };
        let times = Timestamps {
            last_access: time(self.stat.st_atime, self.stat.st_atime_nsec),
            last_modification: time(self.stat.st_mtime, self.stat.st_mtime_nsec),
        };
        utimensat(inode, "", &times, AtFlags::EMPTY_PATH)
    }
}

/// Reads all extended attributes except the one in which quotafs stores limits.
fn extended(inode: &OwnedFd) -> Result<HashMap<OsString, Vec<u8>>, Errno> {
    let path = by_descriptor(inode);
    let mut names = Vec::with_capacity(EXTENDED_BYTES_MAX);
    match listxattr(&path, spare_capacity(&mut names)) {
        Ok(0) | Err(Errno::OPNOTSUPP) => return Ok(HashMap::new()),
        listed => listed?,
    };
    let names = names.split(|byte| *byte == 0).filter(|name| !name.is_empty()).map(OsStr::from_bytes);
    let mut found = HashMap::new();
    for name in names.filter(|name| *name != LIMITS_ATTRIBUTE) {
        let mut value = Vec::with_capacity(EXTENDED_BYTES_MAX);
        match getxattr(&path, name, spare_capacity(&mut value)) {
            Ok(_) => found.insert(name.to_owned(), value.as_slice().to_vec()),
            // Skip attributes that have vanished or that this process may not read.
            Err(Errno::NODATA | Errno::PERM | Errno::ACCESS) => None,
            Err(errno) => return Err(errno),
        };
    }
    Ok(found)
}
