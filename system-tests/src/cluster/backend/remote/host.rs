//! The runner's proxies for a remote host, its disks and its servers.

use std::ffi::OsStr;
use std::fs::File;
use std::net::IpAddr;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use quotafs::fault::Rule;
use rustix::process::Signal;

use super::connection::Connection;
use super::ssh::Destination;
use super::{CommandLine, CommandOutput, Request};
use crate::cluster::backend::{Host, Medium, Process, Usage, Volume};

/// How many times to query the remote clock when measuring its offset. The sample with the shortest round trip is
/// used.
const CLOCK_ROUNDS: usize = 5;

#[derive(Debug)]
pub(super) struct RemoteHost {
    address: IpAddr,
    destination: Destination,
    agent: Arc<Connection>,
}

impl RemoteHost {
    pub(super) fn new(address: IpAddr, destination: Destination, agent: Connection) -> Self {
        Self { address, destination, agent: Arc::new(agent) }
    }

    /// Converts a command for the remote host, copying its program there if needed.
    fn translate(&self, command: &Command) -> anyhow::Result<CommandLine> {
        let program = Path::new(command.get_program());
        // A bare program name is resolved through the remote `PATH`.
        let program =
            if program.is_absolute() { self.destination.install(program)? } else { program.to_owned() };
        let text = |text: &OsStr| text.to_string_lossy().into_owned();
        let environment = command.get_envs().filter_map(|(name, value)| Some((text(name), text(value?))));
        Ok(CommandLine {
            program,
            arguments: command.get_args().map(text).collect(),
            environment: environment.collect(),
        })
    }
}

impl Host for RemoteHost {
    fn address(&self) -> IpAddr {
        self.address
    }

    fn disk(&self, name: &str, medium: Medium) -> anyhow::Result<Arc<dyn Volume>> {
        let path = self.agent.call(Request::Disk { name: name.to_owned(), medium })?;
        Ok(Arc::new(RemoteVolume { path, agent: Arc::clone(&self.agent) }))
    }

    fn write(&self, name: &str, text: &str) -> anyhow::Result<PathBuf> {
        self.agent.call(Request::Write { name: name.to_owned(), text: text.to_owned() })
    }

    fn run(&self, command: Command) -> anyhow::Result<Output> {
        let done: CommandOutput = self.agent.call(Request::Run(self.translate(&command)?))?;
        let status = ExitStatus::from_raw(done.status);
        Ok(Output { status, stdout: done.stdout.into(), stderr: done.stderr.into() })
    }

    fn start(&self, command: Command, log: &Path) -> anyhow::Result<Box<dyn Process>> {
        let command = self.translate(&command)?;
        let log = File::options().create(true).append(true).open(log);
        let process = self.agent.next_id();
        self.agent.expect_server(process, log.context("opening the server's log")?);
        let id = self.agent.call(Request::Start { process, command })?;
        Ok(Box::new(RemoteProcess { process, id, agent: Arc::clone(&self.agent) }))
    }

    fn clock_ahead_s(&self) -> anyhow::Result<f64> {
        let now = || SystemTime::now().duration_since(UNIX_EPOCH).map(|now| now.as_secs_f64());
        let mut quickest = (f64::INFINITY, 0.0);
        for _ in 0..CLOCK_ROUNDS {
            let sent_at = now()?;
            let theirs: f64 = self.agent.call(Request::Clock)?;
            let took = now()? - sent_at;
            if took < quickest.0 {
                quickest = (took, theirs - (sent_at + took / 2.0));
            }
        }
        Ok(quickest.1)
    }
}

#[derive(Debug)]
struct RemoteVolume {
    path: PathBuf,
    agent: Arc<Connection>,
}

impl Volume for RemoteVolume {
    fn path(&self) -> &Path {
        &self.path
    }

    fn usage(&self) -> anyhow::Result<Usage> {
        self.agent.call(Request::Usage(self.path.clone()))
    }

    fn resize(&self, bytes: u64) -> anyhow::Result<()> {
        self.agent.call(Request::Resize { disk: self.path.clone(), bytes })
    }

    fn limit_files(&self, files: Option<u64>) -> anyhow::Result<()> {
        self.agent.call(Request::LimitFiles { disk: self.path.clone(), files })
    }

    fn set_faults(&self, rules: Vec<Rule>) -> anyhow::Result<()> {
        self.agent.call(Request::SetFaults { disk: self.path.clone(), rules })
    }

    fn fired_rules(&self) -> Option<Vec<String>> {
        self.agent.call(Request::FiredRules(self.path.clone())).ok().flatten()
    }

    fn lose_power(&self) -> anyhow::Result<()> {
        self.agent.call(Request::LosePower(self.path.clone()))
    }
}

impl Drop for RemoteVolume {
    fn drop(&mut self) {
        // Ignore errors: if the remote agent has exited, it has already unmounted the disk.
        let _ = self.agent.call::<()>(Request::Unmount(self.path.clone()));
    }
}

#[derive(Debug)]
struct RemoteProcess {
    process: u64,
    id: u32,
    agent: Arc<Connection>,
}

impl Process for RemoteProcess {
    fn id(&self) -> u32 {
        self.id
    }

    fn signal(&self, signal: Signal) {
        let request = Request::Signal { process: self.process, signal: signal.as_raw() };
        // Ignore errors: the request fails only if the connection to the host is lost, and then the process is gone
        // too.
        let _ = self.agent.call::<()>(request);
    }

    fn ended(&self) -> Option<ExitStatus> {
        self.agent.ended(self.process)
    }
}

impl Drop for RemoteProcess {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        self.agent.forget(self.process);
    }
}
