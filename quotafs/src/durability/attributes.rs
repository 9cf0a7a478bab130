//! Owners, permissions, times and extended attributes as they were when they were last synced.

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
use crate::volume::{InodeId, LIMITS_ATTRIBUTE, by_descriptor};

/// The largest value, and list of names, that Linux has: `XATTR_SIZE_MAX`.
const EXTENDED_BYTES_MAX: usize = 64 << 10;

/// By inode, the attributes that are durable. An inode that is not in here is durable as it is.
#[derive(Debug, Default)]
pub(crate) struct Attributes {
    unsynced: Mutex<HashMap<InodeId, Unsynced>>,
}

#[derive(Debug)]
pub(crate) struct Unsynced {
    inode: Pin,
    durable: Known,
}

/// The attributes of an inode that can be set, apart from its length.
#[derive(Debug)]
pub(crate) struct Known {
    stat: Stat,
    extended: HashMap<OsString, Vec<u8>>,
}

impl Attributes {
    /// Attributes of an inode are about to change; those of a file do with its data, those of a directory
    /// with its names.
    pub(crate) fn change(
        &self,
        id: InodeId,
        inode: impl FnOnce() -> Result<Arc<OwnedFd>, Errno>,
    ) -> Result<(), Errno> {
        if let Entry::Vacant(unknown) = self.unsynced.lock().entry(id) {
            let inode = inode()?;
            unknown.insert(Unsynced { durable: Known::of(&inode)?, inode: Pin::new(inode) });
        }
        Ok(())
    }

    /// An inode is being synced, with its attributes.
    pub(crate) fn take(&self, id: InodeId) -> Option<Unsynced> {
        self.unsynced.lock().remove(&id)
    }

    /// That failed.
    pub(crate) fn put_back(&self, id: InodeId, unsynced: Option<Unsynced>) {
        if let Some(older) = unsynced {
            self.unsynced.lock().insert(id, older);
        }
    }

    /// Each inode with its durable attributes.
    pub(super) fn take_all(&self) -> Vec<(Pin, Known)> {
        self.unsynced.lock().drain().map(|(_, unsynced)| (unsynced.inode, unsynced.durable)).collect()
    }

    /// Forget the inodes that are not left.
    pub(crate) fn retain(&self, is_left: impl Fn(InodeId) -> bool) {
        self.unsynced.lock().retain(|id, _| is_left(*id));
    }

    /// Every inode whose owner, permissions or extended attributes are not durable. Times change with
    /// everything.
    pub(super) fn changed(&self, mut each: impl FnMut(InodeId, &OwnedFd)) -> Result<(), Errno> {
        for (id, Unsynced { inode, durable }) in self.unsynced.lock().iter() {
            let inode = inode.get()?;
            if !Known::of(&inode)?.is_like(durable) {
                each(*id, &inode);
            }
        }
        Ok(())
    }

    /// The power is lost: the attributes of those that `survives` picks are durable as they are now.
    pub(crate) fn keep(&self, survives: impl Fn(&OwnedFd) -> bool) -> Result<(), Errno> {
        for Unsynced { inode, durable } in self.unsynced.lock().values_mut() {
            let inode = inode.get()?;
            if survives(&inode) {
                *durable = Known::of(&inode)?;
            }
        }
        Ok(())
    }

    /// All attributes are as they were when they were last synced. To be called again after whatever changes
    /// times.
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

impl Known {
    /// Those of an inode that may have no name any more.
    pub(crate) fn of(inode: &OwnedFd) -> Result<Self, Errno> {
        Ok(Self { stat: fstat(inode)?, extended: extended(inode)? })
    }

    pub(super) fn hash_without_times(&self, hasher: &mut impl Hasher) {
        (self.stat.st_uid, self.stat.st_gid, self.stat.st_mode, BTreeMap::from_iter(&self.extended))
            .hash(hasher);
    }

    pub(super) fn is_like(&self, other: &Self) -> bool {
        let whose = |stat: &Stat| (stat.st_uid, stat.st_gid, stat.st_mode);
        whose(&self.stat) == whose(&other.stat) && self.extended == other.extended
    }

    /// Give them to an inode.
    pub(crate) fn restore(&self, inode: &OwnedFd) -> Result<(), Errno> {
        let path = by_descriptor(inode);
        let now = Self::of(inode)?;
        if !now.is_like(self) {
            let uid = Uid::from_raw(self.stat.st_uid);
            let gid = Gid::from_raw(self.stat.st_gid);
            chownat(inode, OsStr::new(""), Some(uid), Some(gid), AtFlags::EMPTY_PATH)?;
            if FileType::from_raw_mode(self.stat.st_mode) != FileType::Symlink {
                // After the owner, for a change of that takes bits away.
                chmod(&path, Mode::from_raw_mode(self.stat.st_mode))?;
            }
            // After the permissions, for those change an access list.
            for name in now.extended.keys().filter(|name| !self.extended.contains_key(*name)) {
                removexattr(&path, name.as_os_str())?;
            }
            for (name, value) in &self.extended {
                setxattr(&path, name.as_os_str(), value, XattrFlags::empty())?;
            }
        }
        let time =
            |seconds, nanoseconds: u64| Timespec { tv_sec: seconds, tv_nsec: nanoseconds.cast_signed() };
        let times = Timestamps {
            last_access: time(self.stat.st_atime, self.stat.st_atime_nsec),
            last_modification: time(self.stat.st_mtime, self.stat.st_mtime_nsec),
        };
        utimensat(inode, "", &times, AtFlags::EMPTY_PATH)
    }
}

/// All extended attributes but the one that is quotafs's own.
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
            // Some may only be read by others.
            Err(Errno::NODATA | Errno::PERM | Errno::ACCESS) => None,
            Err(errno) => return Err(errno),
        };
    }
    Ok(found)
}
