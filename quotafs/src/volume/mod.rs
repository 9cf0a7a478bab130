//! The filesystem logic, independent of FUSE. It performs operations on a backing directory, and charges the space
//! that they use to quotas.
//!
//! The kernel serializes changes to a directory or to a file's size, checks permissions
//! (`default_permissions`) and handles file locks. Everything else is checked here.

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
mod mapped;
mod measure;
mod names;
mod numbers;
mod past;
mod paths;
mod scan;
mod space;
mod umask;
mod verify;
mod waiting_reads;
mod xfs;

use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockReadGuard};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Stat, fstat, open, statat};
use rustix::io::Errno;

use crate::durability::{Model, Record};
use crate::quota::{Extents, Limits, QuotaId, Tree};
use account::{Account, Accounts};
pub use attributes::{Attributes, Change, Time};
pub(crate) use attributes::{signed_nanoseconds, system_time};
pub(crate) use copy::{copy_limits, copy_sparse, read_limits};
pub use crash::CrashError;
pub use create::{New, Owner};
pub(crate) use data::{COPY_BYTES, reopen_as_owner};
pub use directory::DirectoryEntry;
pub use handles::HandleId;
use handles::Handles;
pub(crate) use inode::by_descriptor;
use inode::{Backing, Inodes, open_path};
pub use inode::{Inode, InodeId};
pub(crate) use limits::LIMITS_ATTRIBUTE;
pub use limits::LimitError;
pub(crate) use measure::extents as allocated_extents;
pub(crate) use numbers::{Copied, Numbers};
pub use space::{Directory, Filesystem, Status};
pub use verify::{Drift, Verification};
pub(crate) use waiting_reads::{WAITING_READS_MAX, WaitingReads};

/// The result of an operation. The errno is returned to the calling program.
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
    directory_quotas: limits::DirectoryQuotas,
    paths: paths::Paths,
    /// Each operation holds a read lock. Taking the write lock quiesces the volume.
    running: RwLock<()>,
    /// Tracks unsynced changes, so that a simulated power loss can discard them. `None` if durability tracking is
    /// off.
    record: Option<Record>,
    past: past::StaleData,
    mapped: mapped::Mapped,
    /// Whether [`leave_no_space`](Self::leave_no_space) has set the quota.
    is_filled: AtomicBool,
    operations: AtomicU64,
    is_root: bool,
    /// Whether to skip syncing the backing filesystem, because its content is temporary.
    is_disposable: bool,
    /// Whether to simulate copy-on-write, where an overwrite needs free blocks.
    copies_on_write: bool,
}

/// An inode returned to the kernel. It counts as one lookup until it is [forgotten](Volume::forget).
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// The inode's attributes, including its number.
    pub attributes: Attributes,
}

impl Volume {
    /// Opens `root` as a backing directory, scanning it to compute the current usage. `progress` is called with the
    /// number of inodes found so far.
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
        let directory_quotas = limits::DirectoryQuotas::default();
        scan::adopt(&directory, &backing, &tree, &accounts, &directory_quotas, progress).map_err(
            |error| OpenError { operation: "scan", path: root.join(error.path), source: error.errno.into() },
        )?;
        let account = accounts.get(InodeId::ROOT).ok_or(Errno::NOENT).map_err(failed("scan"))?;

        let descriptors_max = descriptors_max();
        grow_descriptor_table(descriptors_max, &directory);
        Ok(Self {
            root: root.to_owned(),
            inodes: Inodes::new(directory, account, descriptors_max),
            backing,
            tree,
            accounts,
            handles: Handles::default(),
            directory_quotas,
            paths: paths::Paths::default(),
            running: RwLock::new(()),
            record: None,
            past: past::StaleData::default(),
            mapped: mapped::Mapped::default(),
            is_filled: AtomicBool::new(false),
            operations: AtomicU64::new(0),
            is_root: rustix::process::geteuid().is_root(),
            is_disposable: false,
            copies_on_write: false,
        })
    }

    pub(crate) fn has_record(&self) -> bool {
        self.record.is_some()
    }

    /// Turns on durability tracking, which [`crash`](Self::crash) requires.
    #[must_use]
    pub fn with_record(self) -> Self {
        self.with_model(Model::default())
    }

    /// Turns on durability tracking with this model.
    #[must_use]
    pub fn with_model(self, model: Model) -> Self {
        Self { record: Some(Record::new(model)), ..self }
    }

    /// Simulates a copy-on-write filesystem such as Btrfs or ZFS: an overwrite fails unless there is a free block for
    /// every block that it changes.
    #[must_use]
    pub fn with_copy_on_write(self) -> Self {
        Self { copies_on_write: true, ..self }
    }

    /// Marks the volume's contents as temporary, so that sync requests skip syncing the backing filesystem.
    #[must_use]
    pub(crate) fn disposable(self) -> Self {
        Self { is_disposable: true, ..self }
    }

    /// Counts an operation and returns the guard to hold while it runs. The guard blocks simulated crashes and
    /// other volume-wide changes.
    pub fn running(&self) -> RwLockReadGuard<'_, ()> {
        self.operations.fetch_add(1, Ordering::Relaxed);
        self.running.read()
    }

    /// The backing directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns the inode with this number. The kernel must have looked it up and not yet forgotten it.
    pub fn inode(&self, id: InodeId) -> Result<Arc<Inode>> {
        self.inodes.get(id)
    }

    /// The numbers of all inodes that the kernel has looked up and not yet forgotten.
    pub fn known_inodes(&self) -> Vec<InodeId> {
        self.inodes.ids()
    }

    /// The path of an inode inside the mount, without a leading slash. For a deleted file, this is its last path.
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

    /// Looks up `name` in the directory `parent`, and increments the FUSE lookup count of the inode found.
    pub fn lookup(&self, parent: InodeId, name: &OsStr) -> Result<Entry> {
        let parent = self.inode(parent)?;
        let directory = parent.descriptor(&self.backing)?;
        let stat = statat(&*directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
        // Do not open a descriptor yet for a file whose space is already accounted for. Most lookups are only for
        // `stat`, so the descriptor is opened when it is first needed.
        if FileType::from_raw_mode(stat.st_mode) != FileType::Directory
            && let Some(account) = self.accounts.get(self.backing.id(&stat))
        {
            return Ok(self.remember(&parent, name, None, &stat, account));
        }
        let found = Arc::new(open_path(&directory, name)?);
        self.entry(&parent, name, &found, &fstat(&found)?)
    }

    /// Decrements an inode's lookup count by `lookups`.
    pub fn forget(&self, id: InodeId, lookups: u64) {
        self.paths.forget(id);
        self.inodes.forget(&self.backing, id, lookups);
        self.forget_mapped(id);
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
        let attributes = Attributes::new(&self.backing, id, stat, &account);
        let known = (id, FileType::from_raw_mode(stat.st_mode), account);
        self.inodes.remember(&self.backing, known, found, Some((parent, name)));
        Entry { attributes }
    }

    /// Charges a file that was created directly in the backing directory, bypassing the mount.
    fn adopt(&self, id: InodeId, quota: QuotaId, kind: FileType, found: &OwnedFd) -> Result<Arc<Account>> {
        let extents = match kind {
            FileType::RegularFile => measure::extents(&data::reopen(found, OFlags::RDONLY)?)?,
            _ => Extents::default(),
        };
        self.tree.adopt(quota, extents.blocks(), 1);
        Ok(self.accounts.insert(id, Account::new(quota, extents)))
    }
}

/// Raises `RLIMIT_NOFILE` to its hard limit, and returns half of it as the budget for inode descriptors.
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

/// Grows the descriptor table up front, to avoid latency spikes later. Each time the kernel doubles a multithreaded
/// process's table, it waits for an RCU grace period (`synchronize_rcu` in `expand_fdtable`). That wait takes
/// hundreds of times longer than a normal request.
fn grow_descriptor_table(descriptors: usize, any: &OwnedFd) {
    /// The largest descriptor table to preallocate. It takes 512 KiB of kernel memory.
    const TABLE_SIZE_MAX: u16 = u16::MAX;
    // Duplicate a descriptor to a high number to force the table to grow. Ignore errors, because the table then
    // simply grows on demand.
    let _ = rustix::io::fcntl_dupfd_cloexec(any, u16::try_from(descriptors).unwrap_or(TABLE_SIZE_MAX).into());
}
