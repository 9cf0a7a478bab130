//! A mounted temporary directory with a quota.

use std::io;
use std::path::{Path, PathBuf};

use crate::durability::{Loss, Model, Survives};
use crate::fault::Faults;
use crate::quota::{Limits, LimitsError};
use crate::trace::Trace;
use crate::volume::{CrashError, LimitError, OpenError, Status, Verification, Volume};
use crate::watched::Watched;

/// Why a directory could not be mounted or changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The limits cannot be.
    #[error(transparent)]
    Limits(#[from] LimitsError),
    /// The limits of a directory in the mount cannot be set.
    #[error(transparent)]
    Directory(#[from] LimitError),
    /// The backing directory cannot be served.
    #[error(transparent)]
    Backing(#[from] OpenError),
    /// The power cannot be lost.
    #[error(transparent)]
    Crash(#[from] CrashError),
    /// The system refused.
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
    /// The directory to make it in; without it, the one for temporary files.
    pub fn parent(mut self, folder: impl Into<PathBuf>) -> Self {
        self.parent = Some(folder.into());
        self
    }

    /// Bytes that can be allocated; without it, as many as the directory for temporary files has.
    pub fn quota(mut self, bytes: u64) -> Self {
        self.limits.bytes = Some(bytes);
        self
    }

    /// Files, directories, links and special files that can exist, the root directory among them.
    pub fn inodes(mut self, inodes: u64) -> Self {
        self.limits.inodes = Some(inodes);
        self
    }

    /// All limits at once, for those that have no method of their own.
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Refuse an overwrite unless as many blocks are free as it changes, as Btrfs and ZFS do.
    pub fn copy_on_write(mut self) -> Self {
        self.copies_on_write = true;
        self
    }

    /// Set the seed for probabilistic faults. The same calls then get the same faults.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Keep a record of what is durable, so that the disk can [lose its power](QuotaDir::crash). Each durable
    /// block that is overwritten is read first and kept in memory until it is synced.
    pub fn power_loss(mut self) -> Self {
        self.model.get_or_insert_default();
        self
    }

    /// As [`power_loss`](Self::power_loss), under this model's rules.
    pub fn model(mut self, model: Model) -> Self {
        self.model = Some(model);
        self
    }

    /// Mount it. A fork of this process watches over the mount, so files that are mapped into memory now stay
    /// in use until the directory is dropped.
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
        let watched = Watched::mount(volume, faults, &mountpoint).map_err(failed("mount"))?;
        Ok(QuotaDir { watched, _directory: directory })
    }
}

/// A mounted temporary directory with a quota; unmounted and removed on drop. Files that are still open in it
/// then fail every call.
#[derive(Debug)]
pub struct QuotaDir {
    // Fields are dropped in this order: what is below a mount cannot be removed.
    watched: Watched,
    _directory: tempfile::TempDir,
}

impl QuotaDir {
    /// Start to describe a directory.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Where it is mounted.
    pub fn path(&self) -> &Path {
        self.watched.mount.path()
    }

    /// Change the limit of bytes; it holds for the next system call.
    pub fn set_quota(&self, bytes: u64) -> Result<(), Error> {
        Ok(self.volume().set_limits(Limits { bytes: Some(bytes), ..self.volume().limits() })?)
    }

    /// Give a directory in the mount limits of its own, or take them away.
    pub fn set_directory_limits(&self, path: impl AsRef<Path>, limits: Option<Limits>) -> Result<(), Error> {
        Ok(self.volume().set_directory_limits(path.as_ref(), limits)?)
    }

    /// The current usage.
    pub fn status(&self) -> Result<Status, Error> {
        self.volume()
            .status()
            .map_err(|errno| Error::Io { operation: "ask for free space", source: errno.into() })
    }

    /// Compare what is charged with what is stored; nothing else runs meanwhile.
    pub fn verify(&self) -> Result<Verification, Error> {
        Ok(self.volume().verify()?)
    }

    /// Lose the power: what was not synced is gone, and all open files are dead, as after a reboot.
    pub fn crash(&self, survives: Survives) -> Result<Loss, Error> {
        Ok(self.watched.mount.crash(survives)?)
    }

    /// Make everything durable. `sync(2)` and `syncfs(2)` do not reach the mount.
    pub fn sync(&self) -> Result<(), Error> {
        self.watched.mount.sync().map_err(|source| Error::Io { operation: "sync", source })
    }

    /// Collect the operations from now on.
    pub fn trace(&self) -> Trace {
        self.watched.mount.trace()
    }

    /// The fault rules.
    pub fn faults(&self) -> &Faults {
        self.watched.mount.faults()
    }

    /// The filesystem behind it.
    pub fn volume(&self) -> &Volume {
        self.watched.mount.volume()
    }
}
