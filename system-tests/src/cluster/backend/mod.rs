//! Abstracts the machines, local or remote, on which a cluster's nodes run.
//!
//! A [`Backend`] creates one [`Host`] per node. The test runner goes through the [`Host`] to manage disks, files,
//! commands, the server process and network faults. Only Kafka clients connect to a host's address directly.

mod controlled_mount;
mod filesystems;
mod local;
mod loopback;
mod namespaces;
mod process;
mod remote;
mod volume;

use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output};
use std::sync::Arc;

use anyhow::bail;
use quotafs::fault::Rule;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

pub(crate) use filesystems::{Filesystem, RealFilesystems};
pub use loopback::Loopback;
pub use namespaces::Namespaces;
pub use remote::{Ssh, serve};

pub use crate::deprecated::backend::*;

/// A requirement that this machine or user does not meet. The scenario is skipped, not failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Skip(pub &'static str);

/// Provides the hosts for a cluster's nodes.
pub trait Backend: fmt::Debug + Send + Sync {
    /// Creates a fresh host for each node, in the order of `nodes`. Local state is kept in `folder`, and
    /// remote state is removed when the host is dropped.
    ///
    /// # Errors
    /// When there are too few hosts, or one is unreachable.
    fn hosts(&self, folder: &Path, nodes: &[u8]) -> anyhow::Result<Vec<Arc<dyn Host>>>;

    /// Whether this backend can inject network faults through [`Host::link`].
    fn has_links(&self) -> bool {
        false
    }
}

/// One node's machine.
pub trait Host: fmt::Debug + Send + Sync {
    /// The IP address at which other nodes and clients reach this host.
    fn address(&self) -> IpAddr;

    /// Makes an empty disk.
    ///
    /// # Errors
    /// When the disk cannot be created or mounted.
    fn disk(&self, name: &str, medium: Medium) -> anyhow::Result<Arc<dyn Volume>>;

    /// Creates an empty disk that the `quotafs` command can control, if the host supports that.
    ///
    /// # Errors
    /// When the disk cannot be created or mounted.
    fn disk_with_control_socket(&self, name: &str, medium: Medium) -> anyhow::Result<Arc<dyn Volume>> {
        self.disk(name, medium)
    }

    /// Writes a file on the host, and returns its path there.
    ///
    /// # Errors
    /// When the file cannot be written.
    fn write(&self, name: &str, text: &str) -> anyhow::Result<PathBuf>;

    /// Runs a command on this host and waits for it to exit. An absolute program path names a file on the test
    /// runner's machine, which is copied to the host first if the host is remote.
    ///
    /// # Errors
    /// When the command cannot be started. A non-zero exit status is returned in the [`Output`].
    fn run(&self, command: Command) -> anyhow::Result<Output>;

    /// Starts a server, which never outlives the runner. What it prints is appended to `log`, on the runner's
    /// machine.
    ///
    /// # Errors
    /// When the server cannot be started.
    fn start(&self, command: Command, log: &Path) -> anyhow::Result<Box<dyn Process>>;

    /// How many seconds the host's clock is ahead of the runner's.
    ///
    /// # Errors
    /// When the host does not respond.
    fn clock_ahead_s(&self) -> anyhow::Result<f64> {
        Ok(0.0)
    }

    /// Replaces the host's network faults.
    ///
    /// # Errors
    /// When the backend cannot inject network faults.
    fn link(&self, _link: &Link) -> anyhow::Result<()> {
        bail!("the network of {} cannot be changed", self.address())
    }

    /// Assigns the host a secondary IP address, replacing the previous secondary address if one is given.
    ///
    /// # Errors
    /// When the backend cannot change addresses.
    fn replace_second_address(&self, _old: Option<IpAddr>, _new: IpAddr) -> anyhow::Result<()> {
        Err(Skip("a second address needs network namespaces").into())
    }
}

/// The kind of storage behind a node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Medium {
    /// A plain directory: native speed, but no quota or faults.
    Folder,
    /// A quotafs mount.
    Quota {
        /// The disk's size.
        bytes: u64,
        /// Whether to track durability for simulated power losses, which costs memory for unsynced changes.
        power_loss: bool,
    },
}

/// A disk on a host. It is unmounted and removed when dropped.
pub trait Volume: fmt::Debug + Send + Sync {
    /// The disk's mount point.
    fn path(&self) -> &Path;

    /// The current usage.
    ///
    /// # Errors
    /// When the filesystem cannot be queried.
    fn usage(&self) -> anyhow::Result<Usage>;

    /// Changes the size, which may be set below the current usage.
    ///
    /// # Errors
    /// When the disk has no quota, or the size is rejected.
    fn resize(&self, bytes: u64) -> anyhow::Result<()>;

    /// Sets or removes the inode limit.
    ///
    /// # Errors
    /// When the disk has no quota, or the limit is rejected.
    fn limit_files(&self, files: Option<u64>) -> anyhow::Result<()>;

    /// Replaces all fault rules.
    ///
    /// # Errors
    /// When the disk does not support faults, or a rule is invalid.
    fn set_faults(&self, rules: Vec<Rule>) -> anyhow::Result<()>;

    /// The current fault rules, including those added through a quotafs control socket. `None` if only
    /// [`Self::set_faults`] can change them.
    fn faults(&self) -> Option<Vec<Rule>> {
        None
    }

    /// The names of the installed fault rules that have fired, or `None` if this disk does not count hits.
    fn fired_rules(&self) -> Option<Vec<String>> {
        None
    }

    /// Simulates a power loss, which discards unsynced changes. Kill the server that uses the disk first.
    ///
    /// # Errors
    /// When the disk does not track durability.
    fn lose_power(&self) -> anyhow::Result<()>;
}

/// The usage of a disk, as programs on it see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The bytes in use.
    pub used_bytes: u64,
    /// The disk's current capacity.
    pub size_bytes: u64,
    /// The number of files and directories.
    pub files: u64,
}

/// A server's process and its children. Dropping it kills them all and waits for the server to exit.
pub trait Process: fmt::Debug + Send + Sync {
    /// The process's id on its host.
    fn id(&self) -> u32;

    /// Sends a signal to the process, unless it has exited.
    fn signal(&self, signal: Signal);

    /// The exit status, if it has exited.
    fn ended(&self) -> Option<ExitStatus>;
}

/// The network faults of a host. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// The hosts to which all outgoing packets are dropped.
    pub cut_from: Vec<IpAddr>,
    /// The outgoing bandwidth limit. Excess traffic is delayed.
    pub bytes_per_second: Option<u64>,
}
