//! Inodes, and how each is reached on the backing filesystem.
//!
//! An inode is reached by an `O_PATH` descriptor of its own or, until it needs one and when they run short,
//! by its name in its parent's: never by a path from the root, so that neither a rename nor a symbolic link
//! leads out of the backing directory. An inode whose name is gone keeps its descriptor until the kernel
//! forgets it; that also keeps its number from being given to another file meanwhile.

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

use super::account::Account;

/// The number of an inode: to the kernel, and in `st_ino`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InodeId(pub u64);

impl InodeId {
    /// The root directory, by FUSE's convention.
    pub const ROOT: Self = Self(1);
}

/// An inode that the kernel knows.
#[derive(Debug)]
pub struct Inode {
    /// Its number.
    pub id: InodeId,
    /// Its type.
    pub kind: FileType,
    pub(super) account: Arc<Account>,
    place: Mutex<Place>,
}

/// Where an inode is; at least one of the two is known.
#[derive(Debug, Default)]
pub(super) struct Place {
    descriptor: Option<Arc<OwnedFd>>,
    name: Option<(Arc<Inode>, OsString)>,
}

impl Place {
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

    /// Reach the inode by this descriptor, if it has none yet.
    fn keep(&mut self, backing: &Backing, descriptor: &Arc<OwnedFd>) {
        if self.descriptor.is_none() {
            self.descriptor = Some(descriptor.clone());
            backing.descriptors.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The inode is now called `name` in `parent`.
    pub(super) fn named(&mut self, parent: &Arc<Inode>, name: &OsStr) {
        self.name = Some((parent.clone(), name.to_owned()));
    }

    /// The inode lost this name; if it is the one it was reached by, the descriptor has to do.
    pub(super) fn unnamed(&mut self, parent: &Inode, name: &OsStr) {
        if self.name.as_ref().is_some_and(|(at, called)| at.id == parent.id && called == name) {
            self.name = None;
        }
    }
}

pub(super) fn open_path(directory: &OwnedFd, name: &OsStr) -> Result<OwnedFd, Errno> {
    openat(directory, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// The path by which a descriptor's file can be opened again, or reached by calls that refuse `O_PATH`.
pub(crate) fn by_descriptor(descriptor: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", descriptor.as_raw_fd()).into()
}

impl Inode {
    /// Its `O_PATH` descriptor.
    pub(super) fn descriptor(&self, backing: &Backing) -> Result<Arc<OwnedFd>, Errno> {
        self.place.lock().open(self.id, backing)
    }

    /// One of its names, and the directory that has it.
    pub(super) fn name(&self) -> Option<(InodeId, OsString)> {
        self.place.lock().name.as_ref().map(|(parent, name)| (parent.id, name.clone()))
    }

    /// Reach it by this descriptor, if it has none yet.
    pub(super) fn keep(&self, backing: &Backing, descriptor: &Arc<OwnedFd>) {
        self.place.lock().keep(backing, descriptor);
    }

    /// Keep the inode reachable by its descriptor alone while its names change.
    pub(super) fn hold(&self, backing: &Backing) -> Result<MutexGuard<'_, Place>, Errno> {
        let mut place = self.place.lock();
        place.open(self.id, backing)?;
        Ok(place)
    }
}

/// The backing filesystem: whose inode numbers are whose, and how many descriptors are open on it.
#[derive(Debug)]
pub(super) struct Backing {
    root: (u64, u64),
    mounted_below: Mutex<Vec<u64>>,
    /// Crashes so far. The kernel continues to forget inodes from before one, so their numbers must not come
    /// again.
    crashes: AtomicU64,
    descriptors: AtomicUsize,
}

impl Backing {
    pub(super) fn new(root: &Stat) -> Self {
        Self {
            root: (root.st_dev, root.st_ino),
            mounted_below: Mutex::default(),
            crashes: AtomicU64::new(0),
            descriptors: AtomicUsize::new(0),
        }
    }

    pub(super) fn restart(&self) {
        self.crashes.fetch_add(1, Ordering::Relaxed);
    }

    /// Inodes of the root's own filesystem keep their number; those mounted below it get high bits.
    pub(super) fn id(&self, stat: &Stat) -> InodeId {
        if (stat.st_dev, stat.st_ino) == self.root {
            return InodeId::ROOT;
        }
        let number = stat.st_ino ^ (self.crashes.load(Ordering::Relaxed) << 56);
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

/// The inodes that the kernel knows, with exact counts of how often it was told of each.
#[derive(Debug)]
pub(super) struct Inodes {
    known: RwLock<HashMap<InodeId, Known>>,
    descriptors_max: usize,
}

#[derive(Debug)]
struct Known {
    inode: Arc<Inode>,
    lookups: u64,
}

impl Inodes {
    pub(super) fn new(root: OwnedFd, account: Arc<Account>, descriptors_max: usize) -> Self {
        let place = Place { descriptor: Some(Arc::new(root)), name: None };
        let root = Inode { id: InodeId::ROOT, kind: FileType::Directory, account, place: Mutex::new(place) };
        let known = [(root.id, Known { inode: Arc::new(root), lookups: 1 })].into_iter().collect();
        Self { known: RwLock::new(known), descriptors_max }
    }

    pub(super) fn get(&self, id: InodeId) -> Result<Arc<Inode>, Errno> {
        self.known.read().get(&id).map(|known| known.inode.clone()).ok_or(Errno::STALE)
    }

    /// Forget all but the root, which has a new account.
    pub(super) fn clear(&self, backing: &Backing, account: Arc<Account>) -> Result<(), Errno> {
        let root = self.get(InodeId::ROOT)?;
        let place = Place { descriptor: Some(root.descriptor(backing)?), name: None };
        let inode = Arc::new(Inode { id: root.id, kind: root.kind, account, place: Mutex::new(place) });
        *self.known.write() = [(inode.id, Known { inode, lookups: 1 })].into_iter().collect();
        backing.descriptors.store(0, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn ids(&self) -> Vec<InodeId> {
        self.known.read().keys().copied().collect()
    }

    pub(super) fn len(&self) -> usize {
        self.known.read().len()
    }

    /// The kernel is told of an inode, by its name or, for a file without one, by its descriptor.
    pub(super) fn remember(
        &self,
        backing: &Backing,
        (id, kind, account): (InodeId, FileType, Arc<Account>),
        descriptor: Option<&Arc<OwnedFd>>,
        name: Option<(&Arc<Inode>, &OsStr)>,
    ) -> Arc<Inode> {
        let inode = {
            let mut all = self.known.write();
            let known = all.entry(id).or_insert_with(|| Known {
                inode: Arc::new(Inode { id, kind, account, place: Mutex::default() }),
                lookups: 0,
            });
            known.lookups += 1;
            known.inode.clone()
        };
        {
            let mut place = inode.place.lock();
            if let Some((parent, name)) = name {
                place.named(parent, name);
            }
            if let Some(descriptor) = descriptor {
                place.keep(backing, descriptor);
            }
        }
        if backing.descriptors.load(Ordering::Relaxed) > self.descriptors_max {
            self.close_descriptors(backing);
        }
        inode
    }

    /// The kernel forgets `lookups` of the times it was told of an inode.
    pub(super) fn forget(&self, backing: &Backing, id: InodeId, lookups: u64) {
        let mut all = self.known.write();
        let Entry::Occupied(mut known) = all.entry(id) else { return };
        let left = known.get().lookups.saturating_sub(lookups);
        known.get_mut().lookups = left;
        if left == 0 && id != InodeId::ROOT {
            let gone = known.remove().inode;
            drop(all);
            if gone.place.lock().descriptor.is_some() {
                backing.descriptors.fetch_sub(1, Ordering::Relaxed);
            }
        }
    }

    /// Close every descriptor that a name can replace.
    fn close_descriptors(&self, backing: &Backing) {
        for known in self.known.read().values() {
            if let Some(mut place) = known.inode.place.try_lock()
                && place.name.is_some()
                && place.descriptor.take().is_some()
            {
                backing.descriptors.fetch_sub(1, Ordering::Relaxed);
            }
        }
    }
}
