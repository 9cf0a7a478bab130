//! The command line.

mod bench;
mod chaos;
mod conformance;
mod example_application;
mod files;
mod jobs;
mod progress;
mod run;
mod soak;
mod up;
mod verdict;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Args, Parser, Subcommand, ValueEnum};
use signal_hook::consts::TERM_SIGNALS;
use signal_hook::iterator::Signals;

use crate::cluster::RunFolder;
use crate::cluster::backend::{self, Backend, Loopback, Namespaces, Ssh};
use crate::cluster::target::sabotage::{self, Bug};
use crate::engine::Tier;
use crate::{report, scenarios, wait};

/// How long after a termination signal the process is forced to exit. A running scenario's watchdog has a shorter
/// timeout, so it can write the report first.
const EXIT_TIMEOUT: Duration = Duration::from_secs(120);
/// Signals within this window count as one, because timeout(1) signals both its child and the process group.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_millis(100);

/// Runs clusters on full and faulty disks, and checks what their clients saw.
#[derive(Debug, Parser)]
#[command(version, args_conflicts_with_subcommands = true)]
struct CommandLine {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: run::Arguments,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run built-in scenarios or scenario files; without a name the default ones. This is also what happens without any command.
    Run(run::Arguments),
    /// List every scenario with what it shows.
    List,
    /// Print the scenario file of a built-in scenario, to copy and change it.
    Print {
        /// A name that `list` marks as a file.
        name: String,
    },
    /// Validate scenario files without running them, and list their steps.
    Check(files::Arguments),
    /// Apply random faults to clusters under load until the time is up or a check fails.
    Soak(soak::Arguments),
    /// Start a cluster and leave it running until Ctrl-C.
    Up(up::Arguments),
    /// Break a running cluster by hand, at a console.
    Chaos(chaos::Arguments),
    /// Measure brokers side by side.
    Bench(bench::Arguments),
    /// Send the same requests to Plimsoll and to Apache Kafka, and compare the responses.
    Conformance(conformance::Arguments),
    /// Regenerate the HTML and XML from the run.json in a report directory.
    Report {
        /// The directory that `--report` named.
        folder: PathBuf,
    },
    /// Run as the runner's agent on a host (see `run --hosts`).
    #[command(hide = true)]
    Agent,
    /// Run as the application of the scenarios in examples/applications.
    #[command(hide = true)]
    ExampleApplication(example_application::Arguments),
    /// Run as a faulty broker (see `run --sabotage`).
    #[command(hide = true)]
    Sabotage {
        sabotage: Bug,
        properties: PathBuf,
        #[arg(last = true)]
        command: Vec<String>,
    },
}

/// The broker implementation of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum TargetName {
    Plimsoll,
    ApacheKafka,
    /// Plimsoll's brokers under Apache Kafka's controller.
    Mixed,
}

/// Where the nodes run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum BackendName {
    /// Processes on this machine's loopback network.
    #[default]
    Loopback,
    /// Processes in their own network namespaces; needs root.
    Namespaces,
}

/// The options that choose the hosts of a cluster.
#[derive(Debug, Default, Args)]
struct Machines {
    /// Where the nodes run.
    #[arg(long, value_enum, default_value_t)]
    backend: BackendName,
    /// Run each node on its own host, which `ssh` reaches without a password. The programs are copied there.
    #[arg(long, value_delimiter = ',', value_name = "HOST,...", conflicts_with = "backend")]
    hosts: Vec<String>,
}

impl Machines {
    fn backend(&self) -> Arc<dyn Backend> {
        match self.backend {
            _ if !self.hosts.is_empty() => Arc::new(Ssh::new(self.hosts.clone())),
            BackendName::Loopback => Arc::new(Loopback),
            BackendName::Namespaces => Arc::new(Namespaces),
        }
    }
}

/// Parses the command line and runs the command.
pub fn main() -> ExitCode {
    let CommandLine { command, run } = CommandLine::parse();
    let command = command.unwrap_or(Command::Run(run));
    let result = handle_signals().and_then(|()| match command {
        Command::Run(arguments) => arguments.run(),
        Command::List => {
            list();
            Ok(true)
        }
        Command::Print { name } => print_scenario(&name),
        Command::Check(arguments) => arguments.run(),
        Command::Soak(arguments) => arguments.run(),
        Command::Up(arguments) => arguments.run(),
        Command::Bench(arguments) => arguments.run(),
        Command::Chaos(arguments) => arguments.run(),
        Command::Conformance(arguments) => arguments.run(),
        Command::Report { folder } => report::write(&folder, &report::read(&folder)?).map(|()| true),
        Command::ExampleApplication(arguments) => arguments.run(),
        Command::Agent => agent().map(|()| true),
        Command::Sabotage { sabotage, properties, command } => {
            sabotage::run_with_bug(sabotage, &properties, &command)
        }
    });
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Runs the agent that serves the test runner's requests on a remote host. Creating its working directory also
/// removes the leftovers of earlier agents that were killed.
fn agent() -> anyhow::Result<()> {
    let folder = RunFolder::create().context("creating the run's directory")?;
    backend::serve(folder.path(), io::stdin().lock(), io::stdout())
}

/// Installs the signal handlers. The first Ctrl-C shuts the run down cleanly. The second exits at once, and leaves
/// the clean-up to the next run.
fn handle_signals() -> anyhow::Result<()> {
    let mut signals = Signals::new(TERM_SIGNALS)?;
    std::thread::spawn(move || {
        let mut signals = signals.forever();
        signals.next();
        let first = Instant::now();
        wait::interrupt();
        std::thread::spawn(|| {
            std::thread::sleep(EXIT_TIMEOUT);
            std::process::exit(130);
        });
        eprintln!("tearing down; interrupt again to exit immediately");
        if signals.any(|_| first.elapsed() >= DUPLICATE_SIGNAL_WINDOW) {
            std::process::exit(130);
        }
    });
    Ok(())
}

fn list() {
    for scenario in scenarios::ALL {
        let tier = if scenario.tier == Tier::Default { "" } else { " (not in the default run)" };
        let file = if scenarios::text(scenario.name).is_some() { " (a file)" } else { "" };
        println!("{}{tier}{file}\n    {}", scenario.name, scenario.shows);
    }
}

fn print_scenario(name: &str) -> anyhow::Result<bool> {
    scenarios::find(name)
        .with_context(|| format!("no scenario is called {name:?}: see `system-tests list`"))?;
    let text = scenarios::text(name)
        .with_context(|| format!("{name} has checks in Rust, so it has no scenario file"))?;
    print!("{text}");
    Ok(true)
}

fn duration(text: &str) -> Result<Duration, String> {
    units::duration(text).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    #[test]
    fn the_commands_are_well_defined() {
        super::CommandLine::command().debug_assert();
    }
}
