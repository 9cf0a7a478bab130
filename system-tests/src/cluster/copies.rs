//! Copies a node's disks to simulate a disk snapshot or a cloned machine.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use rustix::process::Signal;

use super::disk::FILLER_FILE;
use super::properties::Properties;
use super::{Cluster, Disk, Node, metrics, properties};
use crate::clients::operator::Operator;
use crate::cluster::backend::{Backend as _, Host, Loopback, Medium, Process, Skip};

/// A clone of a node: a second process with the same node ID at a different address. The process is killed on drop.
pub(crate) struct CopiedNode {
    // Declared first, so that the process exits before its disks are dropped.
    pub(crate) process: Box<dyn Process>,
    pub(crate) ip: IpAddr,
    _disks: Vec<Disk>,
    _host: Arc<dyn Host>,
}

impl Node {
    /// Copies the given disks into plain directories, and returns the copies in the same order.
    pub(crate) fn copy_disks(&self, disks: &[&Disk]) -> anyhow::Result<Vec<Disk>> {
        self.copy_disks_to(&self.host, disks)
    }

    /// Copies disks to `host` while the node is paused, so that the copies are crash-consistent.
    fn copy_disks_to(&self, host: &Arc<dyn Host>, disks: &[&Disk]) -> anyhow::Result<Vec<Disk>> {
        let copies = disks.iter().map(|disk| {
            let name = format!("copy-of-{}-{:08x}", disk.name, rand::random::<u32>());
            let copy = Disk::create(host, name, Medium::Folder, false)?;
            disk.copy_to(&copy)?;
            Ok(copy)
        });
        self.while_paused(|| copies.collect())
    }

    /// Runs `work` while the node's process is stopped. A node that was already paused stays so.
    pub(crate) fn while_paused<T>(&self, work: impl FnOnce() -> T) -> T {
        let was_paused = self.is_paused();
        self.signal(Signal::STOP);
        let result = work();
        if !was_paused {
            self.signal(Signal::CONT);
        }
        result
    }

    /// Starts a clone of this node on copies of all its disks. The clone's output is logged like any node's.
    pub(crate) fn start_copy(&self) -> anyhow::Result<CopiedNode> {
        self.start_copy_on(&self.host_for_copy()?, self.settings.clone())
    }

    fn copy_home(&self) -> anyhow::Result<PathBuf> {
        let home = self.log.parent().context("the node has no directory")?;
        Ok(home.with_file_name(format!("node-{}-copy", self.id)))
    }

    fn host_for_copy(&self) -> anyhow::Result<Arc<dyn Host>> {
        if !self.address.ip().is_loopback() {
            return Err(Skip("starting a copy of a node needs the loopback backend").into());
        }
        Loopback.hosts(&self.copy_home()?, &[u8::try_from(self.id)?])?.pop().context("there is no host")
    }

    fn start_copy_on(&self, host: &Arc<dyn Host>, mut settings: Properties) -> anyhow::Result<CopiedNode> {
        let originals: Vec<_> = self.disks().collect();
        let disks = self.copy_disks_to(host, &originals)?;

        // Make the cloned node listen directly on its advertised ports, because there is no proxy in front of it.
        let advertised = self.setting("advertised.listeners").unwrap_or_default();
        let listeners = self.setting("listeners").unwrap_or_default();
        let name = |listener: &str| listener.split(':').next().map(str::to_owned);
        let direct = listeners.split(',').map(|listener| {
            advertised.split(',').find(|other| name(other) == name(listener)).unwrap_or(listener)
        });
        settings.insert("listeners".into(), direct.collect::<Vec<_>>().join(","));
        for key in ["listeners", "advertised.listeners", "metrics.listener"] {
            let Some(value) = settings.get_mut(key) else { continue };
            for ip in [self.address.ip(), self.peer_ip] {
                *value = value.replace(&format!("{ip}:"), &format!("{}:", host.address()));
            }
        }
        let mut paths: Vec<_> = disks.iter().map(|disk| disk.path().display().to_string()).collect();
        settings.insert("metadata.log.dir".into(), paths.pop().unwrap_or_default());
        settings.insert("log.dirs".into(), paths.join(","));

        let file = host.write("server.properties", &properties::to_text(&settings))?;
        let process = host.start(self.target.server(&file), &self.copy_home()?.join("server.log"))?;
        Ok(CopiedNode { process, ip: host.address(), _disks: disks, _host: Arc::clone(host) })
    }
}

impl CopiedNode {
    /// The status line and body of the node's `/health` response.
    pub(crate) fn health(&self) -> anyhow::Result<String> {
        metrics::get(self.ip, "/health").context("reading /health")
    }
}

impl Cluster {
    /// Starts a clone of every node at a new address, with `controller.quorum.voters` updated. Returns the clones
    /// and an admin client for them.
    pub(crate) fn restore_beside(&self) -> anyhow::Result<(Vec<CopiedNode>, Operator)> {
        let hosts = self.nodes.iter().map(Node::host_for_copy).collect::<anyhow::Result<Vec<_>>>()?;
        let placed = || self.nodes.iter().zip(&hosts);
        let voters = placed()
            .map(|(node, host)| format!("{}@{}:{}", node.id, host.address(), properties::CONTROLLER_PORT));
        let voters = voters.collect::<Vec<_>>().join(",");

        let copies = placed().map(|(node, host)| {
            let mut settings = node.settings.clone();
            settings.insert("controller.quorum.voters".into(), voters.clone());
            node.start_copy_on(host, settings)
        });
        let addresses = placed().map(|(node, host)| (node.id, (host.address(), node.address.port()).into()));
        Ok((copies.collect::<anyhow::Result<_>>()?, Operator::new(addresses.collect())))
    }
}

impl Disk {
    /// Copies and syncs all files to an empty disk on the same machine, except the file that `fill` wrote.
    pub(crate) fn copy_to(&self, target: &Self) -> anyhow::Result<()> {
        ensure!(!target.hangs(), "{} hangs", target.name);
        let _suspension = (!self.hangs()).then(|| self.suspend_blocking_faults()).transpose()?;
        let script = r#"find "$1" -mindepth 1 -maxdepth 1 ! -name "$3" -exec cp -a -t "$2" {} + &&
            find "$2" -exec sync {} +"#;
        let mut shell = Command::new("sh");
        shell.args(["-c", script, "copy"]).args([self.path(), target.path()]).arg(FILLER_FILE);
        self.run_checked(shell).map(drop)
    }
}
