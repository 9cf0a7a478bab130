//! The filesystem itself, without FUSE: names, data and attributes of a backing directory, and the space
//! that they are charged for.
//!
//! The kernel sees to what it holds locks for (no two calls change one directory or one file's size at
//! once), to permissions (`default_permissions`) and to file locks. Everything else is checked here.

mod account;
mod attributes;
mod copy;
mod crash;
mod create;
mod data;
mod directory;
mod extended;
mod handles;
mod inode;
mod limits;
mod measure;
mod names;
mod past;
mod paths;
mod scan;
mod space;
mod umask;
mod verify;
mod xfs;

use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Stat, fstat, open, statat};
use rustix::io::Errno;

use crate::durability::{Model, Record};
use crate::quota::{Extents, Limits, QuotaId, Tree};
use account::{Account, Accounts};
pub(crate) use attributes::system_time;
pub use attributes::{Attributes, Change, Time};
pub(crate) use copy::{copy_limits, copy_sparse, read_limits};
pub use crash::CrashError;
pub use create::{New, Owner};
pub(crate) use data::reopen_as_owner;
pub use directory::DirectoryEntry;
pub use handles::HandleId;
use handles::Handles;
pub(crate) use inode::by_descriptor;
use inode::{Backing, Inodes, open_path};
pub use inode::{Inode, InodeId};
pub(crate) use limits::LIMITS_ATTRIBUTE;
pub use limits::LimitError;
pub(crate) use measure::extents as allocated_extents;
pub use space::{Directory, Filesystem, Status};
pub use verify::{Drift, Verification};

/// Result of an operation, as the caller's system call answers it.
pub type Result<T> = std::result::Result<T, Errno>;

/// Why a backing directory cannot be served.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {path}: {source}", path = path.display())]
pub struct OpenError {
    operation: &'static str,
    path: PathBuf,
    source: std::io::Error,
}

/// A backing directory with quotas.
#[derive(Debug)]
pub struct Volume {
    root: PathBuf,
    backing: Backing,
    tree: Tree,
    accounts: Accounts,
    inodes: Inodes,
    handles: Handles,
    limited: limits::Limited,
    paths: paths::Paths,
    /// Read by each operation, written to look at all accounts while nothing changes them.
    running: RwLock<()>,
    /// The durability record, if tracking is enabled.
    record: Option<Record>,
    past: past::StaleData,
    operations: AtomicU64,
    is_root: bool,
    /// Syncs do not reach the backing filesystem.
    is_disposable: bool,
    /// An overwrite needs free blocks.
    copies_on_write: bool,
}

/// An inode that the kernel is told of: counts as one lookup until it is [forgotten](Volume::forget).
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// Its attributes, with its number.
    pub attributes: Attributes,
}

impl Volume {
    /// Scan a directory and serve it. `progress` receives the number of inodes found.
    pub fn open(
        root: &Path,
        limits: Limits,
        progress: &mut dyn FnMut(u64),
    ) -> std::result::Result<Self, OpenError> {
        let failed = |operation| {
            move |errno: Errno| OpenError { operation, path: root.to_owned(), source: errno.into() }
        };
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = open(root, flags, Mode::empty()).map_err(failed("open the backing directory"))?;
        let stat = fstat(&directory).map_err(failed("look at"))?;
        let backing = Backing::new(&stat);
        let tree = Tree::new(limits);
        let accounts = Accounts::default();
        let limited = limits::Limited::default();
        scan::adopt(&directory, &backing, &tree, &accounts, &limited, progress).map_err(|error| {
            OpenError { operation: "scan", path: root.join(error.path), source: error.errno.into() }
        })?;
        let account = accounts.get(InodeId::ROOT).ok_or(Errno::NOENT).map_err(failed("scan"))?;
        let descriptors_max = descriptors_max();
        make_room_for(descriptors_max, &directory);
        Ok(Self {
            root: root.to_owned(),
            inodes: Inodes::new(directory, account, descriptors_max),
            backing,
            tree,
            accounts,
            handles: Handles::default(),
            limited,
            paths: paths::Paths::default(),
            running: RwLock::new(()),
            record: None,
            past: past::StaleData::default(),
            operations: AtomicU64::new(0),
            is_root: rustix::process::geteuid().is_root(),
            is_disposable: false,
            copies_on_write: false,
        })
    }

    pub(crate) fn has_record(&self) -> bool {
        self.record.is_some()
    }

    /// Keep a record of what is durable, for a later [crash](Self::crash).
    #[must_use]
    pub fn with_record(self) -> Self {
        self.with_model(Model::default())
    }

    /// Keep a record of what is durable under a model's rules.
    #[must_use]
    pub fn with_model(self, model: Model) -> Self {
        Self { record: Some(Record::new(model)), ..self }
    }

    /// Refuse an overwrite unless as many blocks are free as it changes, as Btrfs and ZFS do.
    #[must_use]
    pub fn with_copy_on_write(self) -> Self {
        Self { copies_on_write: true, ..self }
    }

    /// Do not wait for the backing filesystem in syncs, because its content is thrown away.
    #[must_use]
    pub(crate) fn disposable(self) -> Self {
        Self { is_disposable: true, ..self }
    }

    /// Held while an operation runs.
    pub fn running(&self) -> RwLockReadGuard<'_, ()> {
        self.operations.fetch_add(1, Ordering::Relaxed);
        self.running.read()
    }

    /// The backing directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// An inode that the kernel knows.
    pub fn inode(&self, id: InodeId) -> Result<Arc<Inode>> {
        self.inodes.get(id)
    }

    /// The numbers of all inodes that the kernel knows.
    pub fn known_inodes(&self) -> Vec<InodeId> {
        self.inodes.ids()
    }

    /// The path of an inode inside the mount, without a leading slash. A deleted file keeps the last one.
    pub fn path_of(&self, id: InodeId) -> Result<Arc<Path>> {
        self.paths.get(id, || {
            let inode = self.inode(id)?;
            let in_parent =
                inode.name().and_then(|(parent, name)| Some(self.path_of(parent).ok()?.join(name)));
            in_parent.map_or_else(|| self.path_inside(&*inode.descriptor(&self.backing)?), Ok)
        })
    }

    fn scan_failed(&self, scan::WalkError { path, errno }: scan::WalkError) -> OpenError {
        OpenError { operation: "scan", path: self.root.join(path), source: errno.into() }
    }

    fn path_inside(&self, descriptor: &OwnedFd) -> Result<PathBuf> {
        let root = self.inode(InodeId::ROOT)?.descriptor(&self.backing)?;
        let path = std::fs::read_link(inode::by_descriptor(descriptor)).unwrap_or_default();
        let root = std::fs::read_link(inode::by_descriptor(&root)).unwrap_or_default();
        let inside = path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned();
        Ok(inside.strip_suffix(" (deleted)").unwrap_or(&inside).into())
    }

    /// Look a name up.
    pub fn lookup(&self, parent: InodeId, name: &OsStr) -> Result<Entry> {
        let parent = self.inode(parent)?;
        let directory = parent.descriptor(&self.backing)?;
        let stat = statat(&*directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
        // Of most files nobody wants more than their attributes: they get a descriptor when one is needed.
        if FileType::from_raw_mode(stat.st_mode) != FileType::Directory
            && let Some(account) = self.accounts.get(self.backing.id(&stat))
        {
            return Ok(self.remember(&parent, name, None, &stat, account));
        }
        let found = Arc::new(open_path(&directory, name)?);
        self.entry(&parent, name, &found, &fstat(&found)?)
    }

    /// The kernel forgets that it was told `lookups` times of an inode.
    pub fn forget(&self, id: InodeId, lookups: u64) {
        self.paths.forget(id);
        self.inodes.forget(&self.backing, id, lookups);
    }

    fn entry(&self, parent: &Arc<Inode>, name: &OsStr, found: &Arc<OwnedFd>, stat: &Stat) -> Result<Entry> {
        let id = self.backing.id(stat);
        let account = match self.accounts.get(id) {
            Some(account) => account,
            None => {
                let kind = FileType::from_raw_mode(stat.st_mode);
                self.adopt(id, parent.account.quota(), kind, found)?
            }
        };
        Ok(self.remember(parent, name, Some(found), stat, account))
    }

    fn remember(
        &self,
        parent: &Arc<Inode>,
        name: &OsStr,
        found: Option<&Arc<OwnedFd>>,
        stat: &Stat,
        account: Arc<Account>,
    ) -> Entry {
        let id = self.backing.id(stat);
        let attributes = Attributes::new(id, stat, &account);
        let known = (id, FileType::from_raw_mode(stat.st_mode), account);
        self.inodes.remember(&self.backing, known, found, Some((parent, name)));
        Entry { attributes }
    }

    /// Charge a file that came to be in the backing directory by another way than this mount.
    fn adopt(&self, id: InodeId, quota: QuotaId, kind: FileType, found: &OwnedFd) -> Result<Arc<Account>> {
        let extents = match kind {
            FileType::RegularFile => measure::extents(&data::reopen(found, OFlags::RDONLY)?)?,
            _ => Extents::default(),
        };
        self.tree.adopt(quota, extents.blocks(), 1);
        Ok(self.accounts.insert(id, Account::new(quota, extents)))
    }
}

/// Descriptors that inodes may keep open: half of what the process may have, after raising that.
fn descriptors_max() -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    let current = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(_) => limit.current,
    };
    current.map_or(usize::MAX, |current| usize::try_from(current / 2).unwrap_or(usize::MAX))
}

/// Have the kernel make its table of descriptors large at once. Each time that it doubles the table of a
/// process with threads, it waits for all processors (`synchronize_rcu` in `expand_fdtable`), and a request
/// with it: for as long as hundreds take.
fn make_room_for(descriptors: usize, any: &OwnedFd) {
    /// Half a mebibyte of the kernel's memory.
    const MOST: u16 = u16::MAX;
    // Without it the table grows as it is needed.
    let _ = rustix::io::fcntl_dupfd_cloexec(any, u16::try_from(descriptors).unwrap_or(MOST).into());
}
