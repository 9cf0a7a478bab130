//! A mounted temporary directory with a quota.

use std::io;
use std::path::{Path, PathBuf};

use crate::durability::{Loss, Model, Survives};
use crate::fault::Faults;
use crate::mount::Mount;
use crate::quota::{Limits, LimitsError};
use crate::trace::Trace;
use crate::volume::{CrashError, LimitError, OpenError, Status, Verification, Volume};

/// Why a directory could not be mounted or changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The limits are invalid.
    #[error(transparent)]
    Limits(#[from] LimitsError),
    /// The limits of a directory in the mount cannot be set.
    #[error(transparent)]
    Directory(#[from] LimitError),
    /// The backing directory cannot be served.
    #[error(transparent)]
    Backing(#[from] OpenError),
    /// The simulated power loss failed.
    #[error(transparent)]
    Crash(#[from] CrashError),
    /// A system call failed.
    #[error("cannot {operation}: {source}")]
    Io {
        /// The operation.
        operation: &'static str,
        /// The underlying error.
        source: io::Error,
    },
}

/// The options of a [`QuotaDir`].
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct Builder {
    limits: Limits,
    parent: Option<PathBuf>,
    seed: u64,
    model: Option<Model>,
    copies_on_write: bool,
}

impl Builder {
    /// The parent directory; by default, the system's temporary directory.
    pub fn parent(mut self, folder: impl Into<PathBuf>) -> Self {
        self.parent = Some(folder.into());
        self
    }

    /// The byte quota; by default, only the backing filesystem limits the space.
    pub fn quota(mut self, bytes: u64) -> Self {
        self.limits.bytes = Some(bytes);
        self
    }

    /// The maximum number of inodes, including the root directory.
    pub fn inodes(mut self, inodes: u64) -> Self {
        self.limits.inodes = Some(inodes);
        self
    }

    /// Sets all limits at once, including those that have no builder method.
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Simulates a copy-on-write filesystem such as Btrfs or ZFS: an overwrite fails unless there is a free block for
    /// every block that it changes.
    pub fn copy_on_write(mut self) -> Self {
        self.copies_on_write = true;
        self
    }

    /// Sets the seed for probabilistic faults. With the same seed, the same sequence of calls gets the same faults.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Turns on durability tracking, which [`QuotaDir::crash`] requires. Each durable block that is
    /// overwritten is read first and kept in memory until the next sync.
    pub fn power_loss(mut self) -> Self {
        self.model.get_or_insert_default();
        self
    }

    /// Turns on durability tracking like [`power_loss`](Self::power_loss), with the given durability model.
    pub fn model(mut self, model: Model) -> Self {
        self.model = Some(model);
        self
    }

    /// Mounts the directory. This forks a watchdog process that inherits the caller's memory mappings, so any file
    /// that is mapped now stays in use until the [`QuotaDir`] is dropped.
    pub fn build(self) -> Result<QuotaDir, Error> {
        self.limits.check()?;
        let failed = |operation| move |source| Error::Io { operation, source };
        let parent = self.parent.unwrap_or_else(std::env::temp_dir);
        let directory = tempfile::Builder::new().prefix("quotafs-").tempdir_in(parent);
        let directory = directory.map_err(failed("create a temporary directory"))?;
        let backing = directory.path().join("backing");
        let mountpoint = directory.path().join("mount");
        for path in [&backing, &mountpoint] {
            std::fs::create_dir(path).map_err(failed("create a temporary directory"))?;
        }
        let volume = Volume::open(&backing, self.limits, &mut |_| ())?;
        let volume = self.model.into_iter().fold(volume, Volume::with_model);
        let volume = if self.copies_on_write { volume.with_copy_on_write() } else { volume };
        let faults = Faults::new(self.seed, self.model.is_some());
        let mount = Mount::temporary(volume, faults, &mountpoint).map_err(failed("mount"))?;
        Ok(QuotaDir { mount, _directory: directory })
    }
}

/// A mounted temporary directory with a quota. Dropping it unmounts and removes the directory, after which every call
/// on a file that is still open in it fails.
#[derive(Debug)]
pub struct QuotaDir {
    // Fields are dropped in order, and the unmount must precede the directory's removal.
    mount: Mount,
    _directory: tempfile::TempDir,
}

impl QuotaDir {
    /// Returns a builder with the default options.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        self.mount.path()
    }

    /// Changes the byte quota, effective from the next system call.
    pub fn set_quota(&self, bytes: u64) -> Result<(), Error> {
        Ok(self.volume().set_limits(Limits { bytes: Some(bytes), ..self.volume().limits() })?)
    }

    /// Sets or removes the limits of a directory in the mount.
    pub fn set_directory_limits(&self, path: impl AsRef<Path>, limits: Option<Limits>) -> Result<(), Error> {
        Ok(self.volume().set_directory_limits(path.as_ref(), limits)?)
    }

    /// The current usage.
    pub fn status(&self) -> Result<Status, Error> {
        self.volume()
            .status()
            .map_err(|errno| Error::Io { operation: "ask for free space", source: errno.into() })
    }

    /// Compares the accounted space with the backing directory. Blocks all other operations meanwhile.
    pub fn verify(&self) -> Result<Verification, Error> {
        Ok(self.volume().verify()?)
    }

    /// Simulates a power loss: discards unsynced changes and invalidates all open files.
    pub fn crash(&self, survives: Survives) -> Result<Loss, Error> {
        Ok(self.mount.crash(survives)?)
    }

    /// Makes all changes durable. Use this instead of `sync(2)` or `syncfs(2)`, which the kernel does not forward to
    /// this mount.
    pub fn sync(&self) -> Result<(), Error> {
        self.mount.sync().map_err(|source| Error::Io { operation: "sync", source })
    }

    /// Starts tracing the mount's operations.
    pub fn trace(&self) -> Trace {
        self.mount.trace()
    }

    /// The fault rules.
    pub fn faults(&self) -> &Faults {
        self.mount.faults()
    }

    /// The underlying filesystem.
    pub fn volume(&self) -> &Volume {
        self.mount.volume()
    }
}
