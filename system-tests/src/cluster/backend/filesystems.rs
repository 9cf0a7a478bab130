//! A backend for local nodes that uses real filesystems instead of quotafs for their disks. It can also run the nodes
//! as a different user.

mod volume;

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;

use anyhow::Context as _;

use super::{Backend, Host, Link, Medium, Process, Skip, Volume};
use volume::RealVolume;

/// A filesystem that Linux can mount from a file or from memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Filesystem {
    Ext4,
    Xfs,
    Btrfs,
    Tmpfs,
}

/// Wraps a local backend, and replaces its quotafs disks with real filesystems.
#[derive(Debug)]
pub(crate) struct RealFilesystems {
    pub(crate) machines: Arc<dyn Backend>,
    pub(crate) filesystem: Filesystem,
    /// The user and group id of the nodes and of the programs that fill their disks.
    pub(crate) user: u32,
}

impl Backend for RealFilesystems {
    fn hosts(&self, folder: &Path, nodes: &[u8]) -> anyhow::Result<Vec<Arc<dyn Host>>> {
        self.filesystem.check_available()?;
        for directory in folder.ancestors().take(2) {
            open_to_all(directory)?;
        }
        let wrap = |(machine, node): (Arc<dyn Host>, &u8)| -> Arc<dyn Host> {
            let home = folder.join(format!("node-{node}"));
            Arc::new(RealHost { machine, home, filesystem: self.filesystem, user: self.user })
        };
        Ok(self.machines.hosts(folder, nodes)?.into_iter().zip(nodes).map(wrap).collect())
    }

    /// Always claims to support network faults. Otherwise the runner would switch to another backend, which would
    /// not use real filesystems.
    fn has_links(&self) -> bool {
        true
    }
}

/// Sets mode 0755, because the runner's umask may deny the nodes' user access.
fn open_to_all(path: &Path) -> anyhow::Result<()> {
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))
        .with_context(|| format!("setting the permissions of {}", path.display()))
}

#[derive(Debug)]
struct RealHost {
    machine: Arc<dyn Host>,
    home: PathBuf,
    filesystem: Filesystem,
    user: u32,
}

impl Host for RealHost {
    fn address(&self) -> IpAddr {
        self.machine.address()
    }

    fn disk(&self, name: &str, medium: Medium) -> anyhow::Result<Arc<dyn Volume>> {
        let Medium::Quota { bytes, .. } = medium else {
            return Err(Skip("it needs plain directories").into());
        };
        let directory = self.home.join(name);
        fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
        open_to_all(&self.home)?;
        open_to_all(&directory)?;
        Ok(Arc::new(RealVolume::mount(&directory, self.filesystem, bytes, self.user)?))
    }

    fn write(&self, name: &str, text: &str) -> anyhow::Result<PathBuf> {
        let path = self.machine.write(name, text)?;
        std::os::unix::fs::chown(&path, Some(self.user), None)?;
        Ok(path)
    }

    fn run(&self, mut command: Command) -> anyhow::Result<Output> {
        command.uid(self.user).gid(self.user).current_dir("/");
        self.machine.run(command)
    }

    fn start(&self, mut command: Command, log: &Path) -> anyhow::Result<Box<dyn Process>> {
        command.uid(self.user).gid(self.user).current_dir("/");
        self.machine.start(command, log)
    }

    fn link(&self, link: &Link) -> anyhow::Result<()> {
        if !self.machine.address().is_loopback() {
            return self.machine.link(link);
        }
        Err(Skip("cutting links on real filesystems needs --backend namespaces").into())
    }
}
