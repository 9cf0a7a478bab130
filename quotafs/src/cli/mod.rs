//! The command line.
//!
//! Exit codes: 0 on success, 1 on failure, 2 for invalid arguments, in which case nothing was changed.

mod disk;
mod fault;
mod inline;
mod mount;
mod namespace;
mod quota;
mod rule_path;
mod run;
mod show;
mod sweep;
mod trace;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::command_disk::{DIRECTORY_VARIABLE, SOCKET_VARIABLE};
use crate::control::{Client, ClientError, Found, InternalRequest, Request, find, mounted, socket_of};
use crate::durability::{Loss, Survives};
use crate::volume::{Status, Verification};

/// A FUSE filesystem with adjustable quotas and fault injection.
#[derive(Debug, Parser)]
#[command(version, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Print JSON
    #[arg(long, global = true)]
    json: bool,
    /// The control socket [default: .NAME.quotafs beside the mount point]
    #[arg(long, global = true, value_name = "SOCKET")]
    control: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a command on a disk of its own, and clean up
    Run(Box<run::Run>),
    /// Run a workload with a fault at every point, and check the disk after each
    Sweep(Box<sweep::Sweep>),
    /// Show the operations on a mount, or those of a command
    Trace(Box<trace::Trace>),
    /// Mount a directory with a quota
    Mount(Box<mount::Mount>),
    /// Show or change the quota of a mount, or of a directory in it
    Quota(quota::Quota),
    /// Show a mount's space and inode usage
    Status {
        /// The mount point, or any path in it
        mountpoint: PathBuf,
    },
    /// Compare the accounted space with the backing directory
    Verify {
        /// The mount point, or any path in it
        mountpoint: PathBuf,
    },
    /// Add, list or remove fault rules
    Fault(Box<fault::Fault>),
    /// Show the faults that were injected
    Events {
        /// The mount point, or any path in it
        mountpoint: PathBuf,
        /// Keep printing new events
        #[arg(long, short)]
        follow: bool,
    },
    /// Make everything durable; sync(2) and syncfs(2) do not reach the mount
    Sync {
        /// The mount point, or any path in it
        mountpoint: PathBuf,
    },
    /// Simulate a power loss: discard unsynced changes and invalidate open files
    Crash {
        /// The mount point, or any path in it
        mountpoint: PathBuf,
        /// Only list what would be lost
        #[arg(long)]
        dry_run: bool,
        /// Keep a random subset of the unsynced blocks, chosen by this seed
        #[arg(long, value_name = "SEED")]
        some_blocks: Option<u64>,
        /// Keep all unsynced changes, and only invalidate open files
        #[arg(long, conflicts_with = "some_blocks")]
        everything: bool,
    },
    /// Unmount; cleans up too if the process behind the mount is gone
    Unmount {
        /// The mount point
        mountpoint: PathBuf,
        /// Even if it is in use
        #[arg(long)]
        force: bool,
    },
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// The arguments are invalid.
    #[error("{0}")]
    Usage(String),
    /// The operation failed.
    #[error(transparent)]
    Failed(#[from] anyhow::Error),
    /// A check found a problem, which has already been printed.
    #[error("")]
    Found,
    /// The process exits with this code, and has nothing more to print.
    #[error("")]
    Exit(u8),
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Refused(reason) => Self::Usage(reason),
            error => Self::Failed(error.into()),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(error.into())
    }
}

/// The command line, for its man pages and completions.
#[must_use]
pub fn command() -> clap::Command {
    Arguments::command()
}

/// Run the command that the process was started with.
pub fn main() -> ExitCode {
    tracing_subscriber::fmt()
        .with_env_filter(
            tracing_subscriber::EnvFilter::try_from_env("QUOTAFS_LOG")
                .unwrap_or_else(|_| "quotafs=info".into()),
        )
        .with_writer(std::io::stderr)
        .with_target(false)
        .init();
    let failure = match run(Arguments::parse()) {
        Ok(()) => return ExitCode::SUCCESS,
        Err(Failure::Found) => return ExitCode::FAILURE,
        Err(Failure::Exit(code)) => return ExitCode::from(code),
        Err(failure) => failure,
    };
    warn(format!("{failure:#}"));
    ExitCode::from(if matches!(failure, Failure::Usage(_)) { 2 } else { 1 })
}

fn warn(message: String) {
    // Ignore a failure to write to standard error, because there is nowhere else to report it.
    let _ = writeln!(std::io::stderr(), "quotafs: {message}");
}

fn run(Arguments { command, json, control }: Arguments) -> Result<(), Failure> {
    let control = control.as_deref();
    match command {
        Command::Run(run) => run.run(control.map(Path::to_owned), None),
        Command::Sweep(sweep) => sweep.run(json),
        Command::Trace(trace) => trace.run(control.map(Path::to_owned), json),
        Command::Sync { mountpoint } => {
            Ok(Target::of(&mountpoint, control)?.client.send(&InternalRequest::Sync)?)
        }
        Command::Mount(mount) => mount.run(control),
        Command::Quota(quota) => quota.run(control, json),
        Command::Status { mountpoint } => {
            let status: Status = Target::of(&mountpoint, control)?.request(&Request::Status)?;
            show::print(json, &status, show::status)
        }
        Command::Verify { mountpoint } => {
            let report: Verification = Target::of(&mountpoint, control)?.request(&Request::Verify)?;
            show::print(json, &report, show::verification)?;
            if report.drifts.is_empty() { Ok(()) } else { Err(Failure::Found) }
        }
        Command::Fault(fault) => fault.run(control, json),
        Command::Events { mountpoint, follow } => {
            fault::events(&mut Target::of(&mountpoint, control)?, follow, json)
        }
        Command::Crash { mountpoint, dry_run, some_blocks, everything } => {
            let survives = match some_blocks {
                Some(seed) => Survives::SomeBlocks(seed),
                None if everything => Survives::Everything,
                None => Survives::Nothing,
            };
            let loss: Loss =
                Target::of(&mountpoint, control)?.request(&Request::Crash { survives, dry_run })?;
            show::print(json, &loss, show::loss)
        }
        Command::Unmount { mountpoint, force } => mount::unmount(&mountpoint, control, force),
    }
}

/// The mount, or directory in a mount, that a command operates on.
struct Target {
    found: Found,
    client: Client,
}

impl Target {
    fn of(path: &Path, control: Option<&Path>) -> Result<Self, Failure> {
        let found = find_mount(path)?;
        // The control socket is normally next to the mount point, but not under `quotafs run --over`. `quotafs run`
        // passes its mount and socket to the command in environment variables, so use that socket if `path` is in
        // that mount.
        let is_own =
            std::env::var_os(DIRECTORY_VARIABLE).is_some_and(|directory| directory == found.mountpoint);
        let inherited = std::env::var_os(SOCKET_VARIABLE).filter(|_| is_own).map(PathBuf::from);
        let socket =
            control.map(Path::to_owned).or(inherited).unwrap_or_else(|| socket_of(&found.mountpoint));
        let client = Client::connect(&socket).map_err(|error| {
            let mountpoint = found.mountpoint.display();
            let hint = format!(
                "{mountpoint} has a socket elsewhere (--control), or the process behind it is gone: \
                 `quotafs unmount {mountpoint}` cleans up"
            );
            Failure::Failed(anyhow::Error::new(error).context(hint))
        })?;
        Ok(Self { found, client })
    }

    fn request<T: DeserializeOwned + Serialize>(&mut self, request: &Request) -> Result<T, Failure> {
        Ok(self.client.ask(request)?)
    }
}

fn find_mount(path: &Path) -> Result<Found, Failure> {
    find(path)?.ok_or_else(|| {
        let mounts = mounted().unwrap_or_default().into_iter();
        let ours =
            mounts.filter(|(_, kind)| kind == "fuse.quotafs").map(|(path, _)| path.display().to_string());
        let ours: Vec<_> = ours.collect();
        let there = if ours.is_empty() {
            "there is none".to_owned()
        } else {
            format!("there are: {}", ours.join(", "))
        };
        Failure::Usage(format!("{} is in no mount of quotafs; {there}", path.display()))
    })
}
