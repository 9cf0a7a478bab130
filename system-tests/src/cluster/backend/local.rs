//! Code shared by hosts on the local machine.

use std::fmt;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::process::LocalProcess;
use super::volume::{PlainDirectory, QuotaVolume};
use super::{Host, Link, Medium, Process, Skip, Volume};

/// The network to which a host on this machine is attached, such as loopback or a network namespace.
pub(super) trait Network: fmt::Debug + Send + Sync {
    /// The namespace that servers run in, if it is not the runner's own.
    fn namespace(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    /// See [`Host::link`].
    fn link(&self, _link: &Link) -> anyhow::Result<()> {
        bail!("the loopback network cannot be partitioned: use network namespaces")
    }

    /// See [`Host::replace_second_address`].
    fn replace_second_address(&self, _old: Option<IpAddr>, _new: IpAddr) -> anyhow::Result<()> {
        Err(Skip("a second address needs network namespaces").into())
    }
}

/// A host on this machine, with its own directory and IP address.
#[derive(Debug)]
pub(super) struct LocalHost {
    home: PathBuf,
    address: IpAddr,
    network: Box<dyn Network>,
}

impl LocalHost {
    pub(super) fn new(home: PathBuf, address: IpAddr, network: impl Network + 'static) -> Self {
        Self { home, address, network: Box::new(network) }
    }

    fn home(&self) -> anyhow::Result<&Path> {
        fs::create_dir_all(&self.home).with_context(|| format!("creating {}", self.home.display()))?;
        Ok(&self.home)
    }
}

/// Moves the calling thread into a network namespace.
pub(super) fn enter(namespace: BorrowedFd<'_>) -> io::Result<()> {
    Ok(move_into_link_name_space(namespace, Some(LinkNameSpaceType::Network))?)
}

impl Host for LocalHost {
    fn address(&self) -> IpAddr {
        self.address
    }

    fn disk(&self, name: &str, medium: Medium) -> anyhow::Result<Arc<dyn Volume>> {
        let home = self.home()?;
        Ok(match medium {
            Medium::Folder => Arc::new(PlainDirectory::create(home.join(name))?),
            Medium::Quota { bytes, power_loss } => Arc::new(QuotaVolume::mount(home, bytes, power_loss)?),
        })
    }

    fn disk_with_control_socket(&self, name: &str, medium: Medium) -> anyhow::Result<Arc<dyn Volume>> {
        let Medium::Quota { bytes, power_loss } = medium else { return self.disk(name, medium) };
        Ok(Arc::new(QuotaVolume::mount_with_control_socket(self.home()?, name, bytes, power_loss)?))
    }

    fn write(&self, name: &str, text: &str) -> anyhow::Result<PathBuf> {
        let path = self.home()?.join(name);
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
        Ok(path)
    }

    fn run(&self, mut command: Command) -> anyhow::Result<Output> {
        command.output().with_context(|| format!("running {}", command.get_program().display()))
    }

    fn start(&self, command: Command, log: &Path) -> anyhow::Result<Box<dyn Process>> {
        let program = command.get_program().to_owned();
        let process = LocalProcess::start(command, log, self.network.namespace());
        Ok(Box::new(process.with_context(|| format!("running {}", program.display()))?))
    }

    fn link(&self, link: &Link) -> anyhow::Result<()> {
        self.network.link(link)
    }

    fn replace_second_address(&self, old: Option<IpAddr>, new: IpAddr) -> anyhow::Result<()> {
        self.network.replace_second_address(old, new)
    }
}
