//! Where the nodes of a cluster live: what is asked of a machine, whichever it is and however it is reached.
//!
//! A [`Backend`] makes [`Host`]s, one for each node. Everything else of the runner goes through them: disks,
//! files, commands, the server's process, the network. Only clients connect to a host's address directly.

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

/// A requirement that this machine or user does not meet. The scenario is skipped, not failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Skip(pub &'static str);

/// Machines for nodes.
pub trait Backend: fmt::Debug + Send + Sync {
    /// A fresh host for each node of one cluster, in the order of `nodes`. What this machine has to keep for
    /// one is in `folder`; what is made elsewhere goes when the host is dropped.
    ///
    /// # Errors
    /// When there are not as many hosts, or one cannot be reached.
    fn hosts(&self, folder: &Path, nodes: &[u8]) -> anyhow::Result<Vec<Arc<dyn Host>>>;

    /// Whether [`Host::link`] works here.
    fn has_links(&self) -> bool {
        false
    }
}

/// One node's machine.
pub trait Host: fmt::Debug + Send + Sync {
    /// Where other nodes and clients reach it.
    fn address(&self) -> IpAddr;

    /// Makes an empty disk.
    ///
    /// # Errors
    /// When it cannot be made or mounted.
    fn disk(&self, name: &str, medium: Medium) -> anyhow::Result<Arc<dyn Volume>>;

    /// Makes an empty disk that also answers the `quotafs` command, where the host supports that.
    ///
    /// # Errors
    /// When it cannot be made or mounted.
    fn disk_with_control_socket(&self, name: &str, medium: Medium) -> anyhow::Result<Arc<dyn Volume>> {
        self.disk(name, medium)
    }

    /// Writes a file for programs on the host; its path there.
    ///
    /// # Errors
    /// When it cannot be written.
    fn write(&self, name: &str, text: &str) -> anyhow::Result<PathBuf>;

    /// Runs a command to its end. Its program is named as on the runner's machine.
    ///
    /// # Errors
    /// When it cannot be run; one that fails has an [`Output`] too.
    fn run(&self, command: Command) -> anyhow::Result<Output>;

    /// Starts a server, which never outlives the runner. What it prints is appended to `log`, on the runner's
    /// machine.
    ///
    /// # Errors
    /// When it cannot be run.
    fn start(&self, command: Command, log: &Path) -> anyhow::Result<Box<dyn Process>>;

    /// The offset of its clock from the runner's.
    ///
    /// # Errors
    /// When it does not say.
    fn clock_ahead_s(&self) -> anyhow::Result<f64> {
        Ok(0.0)
    }

    /// Has the network treat the host like this from now on, in place of whatever was before.
    ///
    /// # Errors
    /// When nobody can change this network.
    fn link(&self, _link: &Link) -> anyhow::Result<()> {
        bail!("the network of {} cannot be changed", self.address())
    }

    /// Gives the host a second address, in place of the `old` one if it had one.
    ///
    /// # Errors
    /// When nobody can change this network.
    fn replace_second_address(&self, _old: Option<IpAddr>, _new: IpAddr) -> anyhow::Result<()> {
        Err(Skip("a second address needs network namespaces").into())
    }
}

/// The backing of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Medium {
    /// A plain directory: as fast as what is below it, and not to be filled or broken.
    Folder,
    /// A quotafs mount.
    Quota {
        /// Its size.
        bytes: u64,
        /// Whether it can lose its power, which costs memory for what is not synced.
        power_loss: bool,
    },
}

/// A disk, as the machine sees it that has it. It is unmounted and removed when dropped.
pub trait Volume: fmt::Debug + Send + Sync {
    /// Where it is mounted.
    fn path(&self) -> &Path;

    /// The current usage.
    ///
    /// # Errors
    /// When the filesystem does not say.
    fn usage(&self) -> anyhow::Result<Usage>;

    /// Changes its size; smaller than what is in use is possible.
    ///
    /// # Errors
    /// When it has no size of its own, or refuses.
    fn resize(&self, bytes: u64) -> anyhow::Result<()>;

    /// Limits how many files there can be.
    ///
    /// # Errors
    /// When it has no limits of its own, or refuses.
    fn limit_files(&self, files: Option<u64>) -> anyhow::Result<()>;

    /// Puts these faults in effect, in place of all that were.
    ///
    /// # Errors
    /// When it cannot be broken on purpose, or a rule is wrong.
    fn set_faults(&self, rules: Vec<Rule>) -> anyhow::Result<()>;

    /// The faults in effect, where others than [`Self::set_faults`] can change them.
    fn faults(&self) -> Option<Vec<Rule>> {
        None
    }

    /// The names of the rules in effect that have matched a call, or nothing if it does not count them.
    fn fired_rules(&self) -> Option<Vec<String>> {
        None
    }

    /// Loses the power: what was not synced is gone. The server that uses it has to be killed before.
    ///
    /// # Errors
    /// When nobody took down what is durable.
    fn lose_power(&self) -> anyhow::Result<()>;
}

/// The usage of a disk, as programs on it see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The bytes in use.
    pub used_bytes: u64,
    /// The size now.
    pub size_bytes: u64,
    /// The number of files and directories.
    pub files: u64,
}

/// A server's process and its children. Dropping it kills them all at once, as a power cut would, and waits
/// for the end.
pub trait Process: fmt::Debug + Send + Sync {
    /// The process's id on its host.
    fn id(&self) -> u32;

    /// Sends a signal to it, unless it has ended.
    fn signal(&self, signal: Signal);

    /// The exit status, if it has exited.
    fn ended(&self) -> Option<ExitStatus>;
}

/// The network faults of a host. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// Hosts that nothing reaches from here.
    pub cut_from: Vec<IpAddr>,
    /// The outgoing bandwidth limit. Excess traffic is delayed.
    pub bytes_per_second: Option<u64>,
}

#[deprecated(note = "renamed to `Skip`")]
pub use self::Skip as Unable;
