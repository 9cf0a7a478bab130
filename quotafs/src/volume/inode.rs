//! Inodes, and how each is reached on the backing filesystem.
//!
//! Each inode is accessed through its own `O_PATH` descriptor. The descriptor is opened lazily, by name relative to
//! the parent's descriptor, and is closed again when too many are open. Full paths are never used, so neither a
//! rename nor a symbolic link can escape the backing directory. An unlinked inode keeps its descriptor until the
//! kernel sends a FUSE forget for it, which also prevents reuse of its inode number.

use std::collections::hash_map::Entry;
use std::ffi::{OsStr, OsString};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use foldhash::HashMap;
use parking_lot::{Mutex, MutexGuard, RwLock};
use rustix::fs::{FileType, Mode, OFlags, Stat, fstat, openat};
use rustix::io::Errno;

use super::Numbers;
use super::account::Account;

/// A FUSE node ID. It equals `st_ino` until a simulated power loss, which changes only the ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InodeId(pub u64);

impl InodeId {
    /// The root directory, by FUSE's convention.
    pub const ROOT: Self = Self(1);
}

/// An inode that the kernel has looked up and not yet forgotten.
#[derive(Debug)]
pub struct Inode {
    /// The inode number.
    pub id: InodeId,
    /// The file type.
    pub kind: FileType,
    pub(super) account: Arc<Account>,
    location: Mutex<Location>,
}

/// How to access an inode. At least one field is set.
#[derive(Debug, Default)]
pub(super) struct Location {
    descriptor: Option<Arc<OwnedFd>>,
    name: Option<(Arc<Inode>, OsString)>,
}

impl Location {
    fn open(&mut self, id: InodeId, backing: &Backing) -> Result<Arc<OwnedFd>, Errno> {
        if let Some(descriptor) = &self.descriptor {
            return Ok(descriptor.clone());
        }
        let (parent, name) = self.name.as_ref().ok_or(Errno::STALE)?;
        let descriptor = open_path(&*parent.descriptor(backing)?, name)?;
        if backing.id(&fstat(&descriptor)?) != id {
            return Err(Errno::STALE);
        }
        let descriptor = Arc::new(descriptor);
        self.keep(backing, &descriptor);
        Ok(descriptor)
    }

    /// Caches this descriptor, unless the inode already has one.
    fn keep(&mut self, backing: &Backing, descriptor: &Arc<OwnedFd>) {
        if self.descriptor.is_none() {
            self.descriptor = Some(descriptor.clone());
            backing.descriptors.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Records that the inode can now be opened as `name` in `parent`.
    pub(super) fn named(&mut self, parent: &Arc<Inode>, name: &OsStr) {
        self.name = Some((parent.clone(), name.to_owned()));
    }

    /// Forgets the inode's stored name if it is `name` in `parent`. The inode is then reachable only through its
    /// descriptor.
    pub(super) fn unnamed(&mut self, parent: &Inode, name: &OsStr) {
        if self.name.as_ref().is_some_and(|(at, called)| at.id == parent.id && called == name) {
            self.name = None;
        }
    }
}

pub(super) fn open_path(directory: &OwnedFd, name: &OsStr) -> Result<OwnedFd, Errno> {
    openat(directory, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// Returns the `/proc/self/fd` path of a descriptor. Use it to reopen the file, or for system calls that do not
/// accept `O_PATH` descriptors.
pub(crate) fn by_descriptor(descriptor: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", descriptor.as_raw_fd()).into()
}

impl Inode {
    /// Returns the inode's `O_PATH` descriptor, opening it if needed.
    pub(super) fn descriptor(&self, backing: &Backing) -> Result<Arc<OwnedFd>, Errno> {
        self.location.lock().open(self.id, backing)
    }

    /// The parent directory and name of one of the inode's hard links.
    pub(super) fn name(&self) -> Option<(InodeId, OsString)> {
        self.location.lock().name.as_ref().map(|(parent, name)| (parent.id, name.clone()))
    }

    /// Caches this descriptor, unless the inode already has one.
    pub(super) fn keep(&self, backing: &Backing, descriptor: &Arc<OwnedFd>) {
        self.location.lock().keep(backing, descriptor);
    }

    /// Opens the inode's descriptor and locks its location, so that it stays accessible during a rename or unlink.
    pub(super) fn hold(&self, backing: &Backing) -> Result<MutexGuard<'_, Location>, Errno> {
        let mut location = self.location.lock();
        location.open(self.id, backing)?;
        Ok(location)
    }
}

/// Maps the backing filesystem's inode numbers to the mount's, and counts the cached descriptors.
#[derive(Debug)]
pub(super) struct Backing {
    root: (u64, u64),
    mounted_below: Mutex<Vec<u64>>,
    /// The number of simulated crashes, which is mixed into node IDs. The kernel still sends FUSE forget
    /// requests for inodes from before a crash, so their IDs must not be reused.
    crashes: AtomicU64,
    pub(super) numbers: RwLock<Numbers>,
    descriptors: AtomicUsize,
}

impl Backing {
    pub(super) fn new(root: &Stat) -> Self {
        Self {
            root: (root.st_dev, root.st_ino),
            mounted_below: Mutex::default(),
            crashes: AtomicU64::new(0),
            numbers: RwLock::default(),
            descriptors: AtomicUsize::new(0),
        }
    }

    pub(super) fn restart(&self) {
        self.crashes.fetch_add(1, Ordering::Relaxed);
    }

    /// The node ID of a backing inode.
    pub(super) fn id(&self, stat: &Stat) -> InodeId {
        self.id_after(self.crashes.load(Ordering::Relaxed), stat)
    }

    /// The `st_ino` that the mount reports for a backing inode.
    pub(super) fn number(&self, stat: &Stat) -> u64 {
        let InodeId(first) = self.id_after(0, stat);
        self.numbers.read().reported(first)
    }

    /// Inodes of filesystems mounted below the backing directory get distinct high bits, to avoid collisions.
    fn id_after(&self, crashes: u64, stat: &Stat) -> InodeId {
        if (stat.st_dev, stat.st_ino) == self.root {
            return InodeId::ROOT;
        }
        let number = stat.st_ino ^ (crashes << 56);
        if stat.st_dev == self.root.0 && number != InodeId::ROOT.0 {
            return InodeId(number);
        }
        let mut devices = self.mounted_below.lock();
        let index = devices.iter().position(|device| *device == stat.st_dev).unwrap_or_else(|| {
            devices.push(stat.st_dev);
            devices.len() - 1
        });
        InodeId(number ^ ((index as u64 + 1) << 48))
    }
}

/// The inodes that the kernel references, with their FUSE lookup counts.
#[derive(Debug)]
pub(super) struct Inodes {
    known: RwLock<HashMap<InodeId, Referenced>>,
    descriptors_max: usize,
}

#[derive(Debug)]
struct Referenced {
    inode: Arc<Inode>,
    lookups: u64,
}

impl Inodes {
    pub(super) fn new(root: OwnedFd, account: Arc<Account>, descriptors_max: usize) -> Self {
        let location = Location { descriptor: Some(Arc::new(root)), name: None };
        let root =
            Inode { id: InodeId::ROOT, kind: FileType::Directory, account, location: Mutex::new(location) };
        let known = [(root.id, Referenced { inode: Arc::new(root), lookups: 1 })].into_iter().collect();
        Self { known: RwLock::new(known), descriptors_max }
    }

    pub(super) fn get(&self, id: InodeId) -> Result<Arc<Inode>, Errno> {
        self.known.read().get(&id).map(|known| known.inode.clone()).ok_or(Errno::STALE)
    }

    /// Drops every inode except the root, and replaces the root's space accounting with `account`.
    pub(super) fn clear(&self, backing: &Backing, account: Arc<Account>) -> Result<(), Errno> {
        let root = self.get(InodeId::ROOT)?;
        let location = Location { descriptor: Some(root.descriptor(backing)?), name: None };
        let inode = Arc::new(Inode { id: root.id, kind: root.kind, account, location: Mutex::new(location) });
        *self.known.write() = [(inode.id, Referenced { inode, lookups: 1 })].into_iter().collect();
        backing.descriptors.store(0, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn ids(&self) -> Vec<InodeId> {
        self.known.read().keys().copied().collect()
    }

    pub(super) fn len(&self) -> usize {
        self.known.read().len()
    }

    /// Increments an inode's lookup count, and stores its name or descriptor.
    pub(super) fn remember(
        &self,
        backing: &Backing,
        (id, kind, account): (InodeId, FileType, Arc<Account>),
        descriptor: Option<&Arc<OwnedFd>>,
        name: Option<(&Arc<Inode>, &OsStr)>,
    ) -> Arc<Inode> {
        let inode = {
            let mut all = self.known.write();
            let known = all.entry(id).or_insert_with(|| Referenced {
                inode: Arc::new(Inode { id, kind, account, location: Mutex::default() }),
                lookups: 0,
            });
            known.lookups += 1;
            known.inode.clone()
        };
        {
            let mut location = inode.location.lock();
            if let Some((parent, name)) = name {
                location.named(parent, name);
            }
            if let Some(descriptor) = descriptor {
                location.keep(backing, descriptor);
            }
        }

        if backing.descriptors.load(Ordering::Relaxed) > self.descriptors_max {
            self.close_descriptors(backing);
        }
        inode
    }

    /// Decrements an inode's lookup count by `lookups`, and drops the inode at zero.
    pub(super) fn forget(&self, backing: &Backing, id: InodeId, lookups: u64) {
        let mut all = self.known.write();
        let Entry::Occupied(mut known) = all.entry(id) else { return };
        let left = known.get().lookups.saturating_sub(lookups);
        known.get_mut().lookups = left;
        if left == 0 && id != InodeId::ROOT {
            let gone = known.remove().inode;
            drop(all);
            if gone.location.lock().descriptor.is_some() {
                backing.descriptors.fetch_sub(1, Ordering::Relaxed);
            }
        }
    }

    /// Closes the descriptors of all inodes that can be reopened by name.
    fn close_descriptors(&self, backing: &Backing) {
        for known in self.known.read().values() {
            if let Some(mut location) = known.inode.location.try_lock()
                && location.name.is_some()
                && location.descriptor.take().is_some()
            {
                backing.descriptors.fetch_sub(1, Ordering::Relaxed);
            }
        }
    }
}
