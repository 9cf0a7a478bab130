//! Targets that run a broker behind a proxy that simulates a bug, to prove that the test runner's checks detect it.

use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Arc;

use anyhow::Context as _;
use clap::ValueEnum;
use rustix::process::{Signal, set_parent_process_death_signal};

use super::{ClusterSpec, Target};
use crate::clients::workload::Stamp;
use crate::cluster::Layout;
use crate::proxy::Proxy;
pub use crate::proxy::sabotage::Bug;
use crate::proxy::sabotage::{Saboteur, ballast};

/// The port on which the real broker listens, behind the proxy.
const HIDDEN_PORT: u16 = 19_092;

/// A simulated broker bug, used to prove that the test runner's checks can fail. A subset of [`Bug`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Sabotage {
    /// It acknowledges some records and drops them.
    Loses,
    /// It appends some records out of order.
    Reorders,
    /// It writes some records twice.
    Repeats,
    /// It does not give up its ballast.
    KeepsBallast,
    /// It ends when a directory is full.
    Halts,
    /// A partition that was on a full directory stays without a leader.
    NeverReturns,
}

impl From<Sabotage> for Bug {
    fn from(sabotage: Sabotage) -> Self {
        match sabotage {
            Sabotage::Loses => Self::Loses,
            Sabotage::Reorders => Self::Reorders,
            Sabotage::Repeats => Self::Repeats,
            Sabotage::KeepsBallast => Self::KeepsBallast,
            Sabotage::Halts => Self::Halts,
            Sabotage::NeverReturns => Self::NeverReturns,
        }
    }
}

impl ClusterSpec {
    /// Puts each broker behind a proxy that simulates `bug`, if one is given. Unlike [`Self::sabotaged`], this
    /// accepts every [`Bug`].
    pub(crate) fn with_bug(mut self, bug: Option<Bug>) -> io::Result<Self> {
        if let Some(bug) = bug {
            self.brokers = Arc::new(Buggy::new(self.brokers, bug, std::env::current_exe()?));
        }
        Ok(self)
    }
}

/// A broker behind a proxy that simulates a bug.
#[derive(Debug)]
pub struct Sabotaged {
    /// The broker.
    pub target: Arc<dyn Target>,
    /// The bug to simulate.
    pub sabotage: Sabotage,
    /// The `system-tests` executable, which runs the proxy.
    pub program: PathBuf,
}

impl Sabotaged {
    fn buggy(&self) -> Buggy {
        Buggy::new(Arc::clone(&self.target), self.sabotage.into(), self.program.clone())
    }
}

impl Target for Sabotaged {
    fn name(&self) -> &'static str {
        self.buggy().name()
    }

    fn format(&self, properties: &Path, cluster_id: &str) -> Command {
        self.buggy().format(properties, cluster_id)
    }

    fn server(&self, properties: &Path) -> Command {
        self.buggy().server(properties)
    }

    fn properties(&self, layout: &Layout, metrics: SocketAddr) -> Vec<(String, String)> {
        self.buggy().properties(layout, metrics)
    }
}

/// A broker behind a proxy that simulates a bug. Unlike [`Sabotaged`], this supports every [`Bug`].
#[derive(Debug)]
pub struct Buggy {
    target: Arc<dyn Target>,
    bug: Bug,
    program: PathBuf,
}

impl Buggy {
    /// Runs the broker `target` behind a proxy. `program` is the `system-tests` executable.
    #[must_use]
    pub fn new(target: Arc<dyn Target>, bug: Bug, program: PathBuf) -> Self {
        Self { target, bug, program }
    }
}

impl Target for Buggy {
    fn name(&self) -> &'static str {
        "sabotaged"
    }

    fn format(&self, properties: &Path, cluster_id: &str) -> Command {
        self.target.format(properties, cluster_id)
    }

    fn server(&self, properties: &Path) -> Command {
        let server = self.target.server(properties);
        let mut command = Command::new(&self.program);
        let bug = self.bug.to_possible_value().map(|value| value.get_name().to_owned());
        command.arg("sabotage").arg(bug.unwrap_or_default()).arg(properties);
        command.arg("--").arg(server.get_program()).args(server.get_args());
        command
    }

    fn properties(&self, layout: &Layout, metrics: SocketAddr) -> Vec<(String, String)> {
        self.target.properties(layout, metrics)
    }
}

/// Runs a broker behind a proxy that simulates a bug, and returns whether the broker exited successfully. This is the
/// entry point of the process that [`Sabotaged`] launches.
///
/// # Errors
/// When the broker cannot be run, or its port is taken.
pub fn run(sabotage: Sabotage, properties: &Path, command: &[String]) -> anyhow::Result<bool> {
    run_with_bug(sabotage.into(), properties, command)
}

/// Runs a broker behind a proxy that simulates `bug`. Unlike [`run`], this accepts every [`Bug`].
pub(crate) fn run_with_bug(bug: Bug, properties: &Path, command: &[String]) -> anyhow::Result<bool> {
    let text =
        std::fs::read_to_string(properties).with_context(|| format!("reading {}", properties.display()))?;
    let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    let listeners = value("listeners").context("no listeners")?;
    let address = listeners.split(',').find_map(|listener| listener.strip_prefix("PLAINTEXT://"));
    let address: SocketAddr = address.context("no listener for clients")?.parse()?;
    let hidden = SocketAddr::new(address.ip(), HIDDEN_PORT);

    let proxy = Proxy::new()?;
    proxy.listen(address, hidden, Saboteur::new(bug, |value| Stamp::decode(value).is_some()))?;
    let listeners = listeners.replacen(&address.to_string(), &hidden.to_string(), 1);
    let mut broker = start(command, &listeners)?;
    if bug == Bug::KeepsBallast {
        let bytes = value("log.dir.ballast.bytes").context("no ballast")?.parse()?;
        ballast::keep(value("log.dirs").unwrap_or_default().split(',').map(PathBuf::from).collect(), bytes);
    }
    Ok(broker.wait().context("waiting for the broker")?.success())
}

fn start(command: &[String], listeners: &str) -> anyhow::Result<Child> {
    let (program, arguments) = command.split_first().context("no broker is named")?;
    let mut broker = Command::new(program);
    broker.args(arguments).arg("--override").arg(format!("listeners={listeners}"));
    let exit_with_parent = || Ok(set_parent_process_death_signal(Some(Signal::KILL))?);
    // SAFETY: between fork and exec only a system call is made, nothing is allocated or locked.
    unsafe { broker.pre_exec(exit_with_parent) };
    broker.spawn().with_context(|| format!("running {program}"))
}
