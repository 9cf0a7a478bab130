//! Connects to hosts over ssh, and copies programs to them.

use std::fs::File;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use crc_fast::CrcAlgorithm::Crc32Iscsi;
use crc_fast::checksum_file;

use super::connection::Connection;
use super::host::RemoteHost;
use crate::cluster::backend::{Backend, Host, Skip};

/// Runs one node on each of several machines, which must accept `ssh` without a password.
#[derive(Clone, Debug)]
pub struct Ssh {
    destinations: Vec<Destination>,
}

impl Ssh {
    /// Creates a backend for the given machines. Each destination is a host alias from the ssh configuration, or
    /// `user@host`.
    #[must_use]
    pub fn new(destinations: Vec<String>) -> Self {
        Self { destinations: destinations.into_iter().map(Destination).collect() }
    }
}

impl Backend for Ssh {
    fn hosts(&self, _folder: &Path, nodes: &[u8]) -> anyhow::Result<Vec<Arc<dyn Host>>> {
        if self.destinations.len() < nodes.len() {
            return Err(Skip("the scenario needs more hosts than were named").into());
        }
        let chosen = self.destinations.iter().take(nodes.len());
        chosen.map(|host| host.connect().with_context(|| format!("reaching {}", host.0))).collect()
    }
}

/// A machine's name for `ssh`.
#[derive(Clone, Debug)]
pub(super) struct Destination(String);

impl Destination {
    fn connect(&self) -> anyhow::Result<Arc<dyn Host>> {
        let runner = self.install(&std::env::current_exe().context("finding the running executable")?)?;
        let agent = Connection::open(self.command(&format!("exec {} agent", runner.display())))?;
        Ok(Arc::new(RemoteHost::new(self.address()?, self.clone(), agent)))
    }

    /// Copies a program to the host unless it is already cached there. Returns its remote path.
    pub(super) fn install(&self, program: &Path) -> anyhow::Result<PathBuf> {
        let name = program.file_name().context("a program without a name")?.display();
        let digest = checksum_file(Crc32Iscsi, &program.to_string_lossy(), None)
            .with_context(|| format!("reading {}", program.display()))?;

        // Cache the program on the host under a name that includes its checksum. Uploading a new version deletes the
        // older ones, so that the cache does not grow.
        let cache = ".cache/plimsoll";
        let file = format!("{name}-{digest:08x}");
        let found = self.run(&format!("cd && test -x {cache}/{file} && pwd"), Stdio::null())?;
        let home = if found.status.success() {
            found
        } else {
            let copy = format!(
                "cd && mkdir -p {cache} && rm -f {cache}/{name}-* && cat >{cache}/{file}.new && \
                 chmod 755 {cache}/{file}.new && mv {cache}/{file}.new {cache}/{file} && pwd"
            );
            self.run(&copy, File::open(program)?.into())?
        };
        ensure!(
            home.status.success(),
            "cannot copy {name} there: {}",
            String::from_utf8_lossy(&home.stderr).trim()
        );
        Ok(Path::new(String::from_utf8_lossy(&home.stdout).trim()).join(cache).join(file))
    }

    /// The host's IP address, from the `hostname` in its ssh configuration.
    fn address(&self) -> anyhow::Result<IpAddr> {
        let output = Command::new("ssh").args(["-G", &self.0]).output().context("running ssh")?;
        let configuration = String::from_utf8_lossy(&output.stdout).into_owned();
        let name = configuration.lines().find_map(|line| line.strip_prefix("hostname ")).unwrap_or(&self.0);
        let mut addresses = (name, 0).to_socket_addrs().with_context(|| format!("looking up {name}"))?;
        Ok(addresses.next().with_context(|| format!("{name} has no address"))?.ip())
    }

    fn run(&self, script: &str, input: Stdio) -> anyhow::Result<Output> {
        self.command(script).stdin(input).output().context("running ssh")
    }

    fn command(&self, script: &str) -> Command {
        let mut command = Command::new("ssh");
        // Never prompt for input, and detect a dead host with keepalives.
        command.args(["-o", "BatchMode=yes", "-o", "ServerAliveInterval=5", &self.0, script]);
        command
    }
}
