//! One node: its disks, its process, its log.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::Signal;

use super::disk::{Disk, Suspension};
use super::events::EventSource;
use super::wall_clock::WallClock;
use super::{metrics, names, properties};
use crate::cluster::backend::{Host, Link, Process, Skip};
use crate::cluster::target::Target;
use crate::wait::{self, Probe, TIMEOUT, WaitError};

/// The interval at which a process is checked for exit.
const EXIT_INTERVAL: Duration = Duration::from_millis(20);

/// A node of a cluster, running or not.
#[derive(Debug)]
pub struct Node {
    // Declared first, so that the process exits before its disks are dropped.
    pub(super) process: Option<Box<dyn Process>>,
    /// The node's `node.id`.
    pub id: i32,
    /// The address of the node's client listener.
    pub address: SocketAddr,
    /// The IP address of the node's controller and replication listeners.
    pub(super) peer_ip: IpAddr,
    /// The file that is bind-mounted as the node's `/etc/hosts`, if any.
    pub(super) hosts_file: Option<PathBuf>,
    /// The node's log directories, each on its own size-limited filesystem.
    pub directories: Vec<Disk>,
    /// The disk that holds the node's metadata log.
    pub metadata: Disk,
    pub(super) host: Arc<dyn Host>,
    pub(super) target: Arc<dyn Target>,
    pub(super) next: Option<Arc<dyn Target>>,
    pub(super) properties: PathBuf,
    /// The contents of the node's `server.properties`.
    pub(super) settings: BTreeMap<String, String>,
    pub(super) cluster_id: String,
    pub(super) log: PathBuf,
    pub(super) clock: Option<WallClock>,
    /// The PID of the node's latest process. The inter-node proxies use it to find which node opened a connection.
    pub(super) latest_process: Arc<AtomicU32>,
    pub(super) paused: AtomicBool,
    /// Records the node's outages and faults for the report.
    pub(crate) events: EventSource,
    /// The TLS address and client properties file for the broker's CLI tools, in a secured cluster.
    pub(super) command_config: Option<(SocketAddr, PathBuf)>,
}

impl Node {
    /// Formats the node's directories.
    pub(super) fn format(&self) -> anyhow::Result<()> {
        self.run_format(&[])
    }

    /// Formats a stopped node's empty directories, as an operator would after replacing their disks.
    pub(crate) fn format_replaced(&self) -> anyhow::Result<()> {
        let _suspensions = self.suspend_blocking_faults()?;
        self.run_format(&["--ignore-formatted"])
    }

    fn run_format(&self, flags: &[&str]) -> anyhow::Result<()> {
        let mut command = self.target.format(&self.properties, &self.cluster_id);
        command.args(flags);
        let output = self.host.run(command)?;
        ensure!(
            output.status.success(),
            "node {} could not be formatted:\n{}{}",
            self.id,
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }

    /// Erases and formats every disk of a stopped node, as after replacing them.
    pub(crate) fn reformat(&self) -> anyhow::Result<()> {
        self.disks().try_for_each(Disk::clear)?;
        self.format()
    }

    /// The value of a broker property that the node will use at its next start.
    pub(crate) fn setting(&self, key: &str) -> Option<String> {
        self.settings.get(key).cloned()
    }

    /// Sets or removes a property for the next start.
    pub(crate) fn configure(&mut self, key: &str, value: Option<&str>) -> anyhow::Result<()> {
        match value {
            Some(value) => self.settings.insert(key.into(), value.into()),
            None => self.settings.remove(key),
        };
        self.write_properties()
    }

    pub(super) fn write_properties(&mut self) -> anyhow::Result<()> {
        self.properties = self.host.write("server.properties", &properties::to_text(&self.settings))?;
        Ok(())
    }

    /// Starts the process without waiting for it to respond. See [`super::Cluster::wait_until_ready`].
    ///
    /// # Errors
    /// When the program cannot be run.
    pub fn start(&mut self) -> anyhow::Result<()> {
        self.kill();
        let mut command = self.target.server(&self.properties);
        if let Some(clock) = &self.clock {
            clock.apply_to(&mut command);
        }
        if let Some(hosts) = &self.hosts_file {
            command = names::with_hosts_file(hosts, &command);
        }
        let process = self.host.start(command, &self.log);
        let process = process.with_context(|| format!("starting node {}", self.id))?;
        if let Some(clock) = &mut self.clock {
            clock.register_process(process.id());
        }
        self.latest_process.store(process.id(), Ordering::Relaxed);
        self.process = Some(self.events.watch(process));
        Ok(())
    }

    /// The exit status, if the process exited by itself.
    #[must_use]
    pub fn ended(&self) -> Option<ExitStatus> {
        self.process.as_ref().and_then(|process| process.ended())
    }

    /// Whether the process runs.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.ended().is_none())
    }

    /// Whether the process has exited without being stopped or killed.
    #[must_use]
    pub fn has_died(&self) -> bool {
        self.ended().is_some()
    }

    /// The process's id, while there is one.
    #[must_use]
    pub fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.id())
    }

    /// Kills the process with SIGKILL.
    ///
    /// Faults that block filesystem calls are suspended until the process has exited, because a process cannot exit
    /// while it waits for a FUSE response.
    pub fn kill(&mut self) {
        let Some(process) = self.process.take() else { return };
        self.paused.store(false, Ordering::Relaxed);
        process.signal(Signal::KILL);
        // Ignore the error: it occurs only if the host is gone, in which case the process is gone too.
        let _suspensions = self.suspend_blocking_faults();
        drop(process);
    }

    fn suspend_blocking_faults(&self) -> anyhow::Result<Vec<Option<Suspension<'_>>>> {
        self.disks().map(Disk::suspend_blocking_faults).collect()
    }

    /// Whether the process is stopped by SIGSTOP.
    pub(crate) fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Relaxed) && self.is_running()
    }

    /// Sends SIGTERM, and waits for the process to exit.
    ///
    /// # Errors
    /// When it has not exited within `timeout`; it is then killed.
    pub fn stop(&mut self, timeout: Duration) -> anyhow::Result<Option<ExitStatus>> {
        if self.process.is_none() {
            return Ok(None);
        }
        self.signal(Signal::TERM);
        // Resume the process in case it is paused, so that it can handle SIGTERM.
        self.signal(Signal::CONT);
        let asked = Instant::now();
        while self.is_running() && asked.elapsed() < timeout && !wait::is_interrupted() {
            std::thread::sleep(EXIT_INTERVAL);
        }
        let status = self.ended();
        self.kill();
        if status.is_none() && wait::is_interrupted() {
            return Err(WaitError::Interrupted.into());
        }
        let id = self.id;
        let timeout_s = timeout.as_secs();
        ensure!(status.is_some(), "node {id} did not exit within {timeout_s} s of SIGTERM, and was killed");
        Ok(status)
    }

    /// Stops the process cleanly, and starts the upgraded binary on the same disks.
    ///
    /// # Errors
    /// When the old process does not exit in time, or the new one cannot be started.
    pub fn upgrade(&mut self, timeout: Duration) -> anyhow::Result<()> {
        self.stop(timeout)?;
        if let Some(next) = &self.next {
            self.target = Arc::clone(next);
        }
        self.start()
    }

    /// Applies these network conditions to the node.
    ///
    /// # Errors
    /// When the cluster's network cannot be changed.
    pub fn link(&self, link: &Link) -> anyhow::Result<()> {
        self.host.link(link).with_context(|| format!("changing the network of node {}", self.id))
    }

    /// Sets the node's clock `ahead_s` seconds ahead of the true time, or behind it if negative.
    ///
    /// # Errors
    /// When the cluster was started without [`super::Layout::clocks`].
    pub fn set_clock(&self, ahead_s: i64) -> anyhow::Result<()> {
        self.clock
            .as_ref()
            .with_context(|| format!("node {} goes by its host's clock", self.id))?
            .set(ahead_s)?;
        self.events.replace("clock ", (ahead_s != 0).then(|| format!("{ahead_s:+} s")));
        Ok(())
    }

    /// Tells the running broker to restore files that were deleted from under it. A broker that has no restore
    /// command, such as Apache Kafka, is restarted instead.
    ///
    /// # Errors
    /// When a file could not be restored.
    pub fn restore_files(&mut self) -> anyhow::Result<()> {
        let address = self.command_config.as_ref().map_or(self.address, |(address, _)| *address);
        let Some(mut command) = self.target.restore(address) else {
            self.stop(TIMEOUT)?;
            return self.start();
        };
        if let Some((_, file)) = &self.command_config {
            command.arg("--command-config").arg(file);
        }
        let output =
            self.host.run(command).with_context(|| format!("restoring the files of node {}", self.id))?;
        let said = [output.stdout, output.stderr].concat();
        ensure!(
            output.status.success(),
            "node {} does not restore:\n{}",
            self.id,
            String::from_utf8_lossy(&said)
        );
        Ok(())
    }

    /// Runs `plimsoll log-dirs --json` with further arguments against this node, and returns its output.
    pub(crate) fn log_dirs(&self, arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
        self.plimsoll(&["log-dirs"], arguments)
    }

    /// Runs the `plimsoll` subcommand `name` against this node, and returns its JSON output.
    pub(crate) fn plimsoll(&self, name: &[&str], arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
        let address = self.command_config.as_ref().map_or(self.address, |(address, _)| *address);
        // Only Plimsoll has a command for restoring deleted files. Build that command, without running it, to learn
        // the path of the `plimsoll` binary. Other brokers skip the scenario.
        let restore = self.target.restore(address).ok_or(Skip("only Plimsoll has `log-dirs`"))?;
        let mut command = Command::new(restore.get_program());
        command.args(name).args(["--json", "--broker"]).arg(address.to_string());
        if let Some((_, file)) = &self.command_config {
            command.arg("--command-config").arg(file);
        }
        command.args(arguments);
        let output = self.host.run(command)?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "`{}` failed: {}",
            [name, arguments].concat().join(" "),
            error.trim()
        );
        Ok(output.stdout)
    }

    /// Runs a user's shell script in the root directory of one of the node's disks. It is killed, with what it has
    /// started, at the timeout or when the run is interrupted.
    pub(crate) fn run_on(&self, disk: &Disk, script: &str, timeout: Duration) -> anyhow::Result<()> {
        ensure!(!disk.hangs(), "{} hangs", disk.name);
        let log = self.log.with_file_name("script.log");
        std::fs::write(&log, "").with_context(|| format!("writing {}", log.display()))?;
        let process = self.host.start(disk.script_command(script), &log)?;
        let status = wait::until(timeout, || {
            Ok(process.ended().map_or(Probe::NotYet("it is still running".into()), Probe::Ready))
        })?;
        let output = String::from_utf8_lossy(&std::fs::read(&log)?).into_owned();
        ensure!(
            status.success(),
            "the script failed on {} ({status}): {}",
            disk.name,
            super::tail(&output, 4)
        );
        Ok(())
    }

    /// The status line and body of the node's `/health` response.
    pub(crate) fn health(&self) -> anyhow::Result<String> {
        metrics::get(self.address.ip(), "/health").context("reading /health")
    }

    /// Deletes the node's configuration file.
    ///
    /// # Errors
    /// When the file cannot be deleted.
    pub fn delete_configuration(&self) -> anyhow::Result<()> {
        let mut remove = Command::new("rm");
        remove.arg(&self.properties);
        let output = self.host.run(remove)?;
        ensure!(output.status.success(), "the configuration of node {} stays", self.id);
        Ok(())
    }

    /// Sends a signal to the process, such as SIGSTOP.
    pub fn signal(&self, signal: Signal) {
        if let Some(process) = &self.process {
            process.signal(signal);
            if signal == Signal::STOP || signal == Signal::CONT {
                self.paused.store(signal == Signal::STOP, Ordering::Relaxed);
            }
        }
    }

    /// The state that the node's controller reports for its metadata directory, such as `online` or
    /// `repairing`.
    #[must_use]
    pub fn controller_state(&self) -> Option<String> {
        metrics::controller_state(&metrics::scrape(self.address.ip()).ok()?).map(str::to_owned)
    }

    /// Everything that the node has printed.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read(&self.log).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
    }

    /// The file that [`Self::log`] reads.
    #[must_use]
    pub fn log_path(&self) -> &Path {
        &self.log
    }

    /// The node's log directories, followed by its metadata disk.
    pub fn disks(&self) -> impl Iterator<Item = &Disk> {
        self.directories.iter().chain([&self.metadata])
    }

    /// The log directory at `path`.
    #[must_use]
    pub fn directory(&self, path: &Path) -> Option<&Disk> {
        self.directories.iter().find(|directory| directory.path() == path)
    }
}
