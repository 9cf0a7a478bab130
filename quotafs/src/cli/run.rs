//! `quotafs run`.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use rustix::process::{Pid, Signal, getpgrp, getpid, getppid, kill_process, set_parent_process_death_signal};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::iterator::Signals;

use super::disk::DiskOptions;
use super::trace::Printer;
use super::{Failure, fault, mount, namespace, warn};
use crate::command_disk::CommandDisk;
use crate::control::socket_of;
use crate::fault::Faults;
use crate::mount::Mount;
use crate::script_path;
use crate::sync_calls::SyncCalls;

/// Exit codes for failures to run the command, following the convention of env(1) and timeout(1).
const OWN_FAILURE: u8 = 125;
const CANNOT_EXECUTE: u8 = 126;
const NOT_FOUND: u8 = 127;

#[derive(Debug, Args)]
#[command(
    after_help = "The disk is at $QUOTAFS_DIR. The exit code is the command's; 2 for invalid options, 125 \
                        if the disk cannot be mounted, 126 or 127 if the command cannot be started."
)]
pub(super) struct Run {
    #[command(flatten)]
    pub(super) options: RunOptions,
    /// The command, which runs in an empty disk unless --over is given
    #[arg(required = true, trailing_var_arg = true)]
    pub(super) command: Vec<OsString>,
}

#[derive(Debug, Args)]
pub(super) struct RunOptions {
    #[command(flatten)]
    disk: DiskOptions,
    /// Cover this directory for the command only. Its content counts towards the quota, and changes to it
    /// stay
    #[arg(long, value_name = "DIRECTORY")]
    over: Option<PathBuf>,
}

impl Run {
    pub(super) fn run(self, control: Option<PathBuf>, printer: Option<Printer>) -> Result<(), Failure> {
        match self.run_command(control, printer) {
            Ok(0) => Ok(()),
            Ok(code) => Err(Failure::Exit(code)),
            Err(Failure::Failed(error)) => {
                warn(format!("{error:#}"));
                Err(Failure::Exit(OWN_FAILURE))
            }
            Err(failure) => Err(failure),
        }
    }

    fn run_command(self, control: Option<PathBuf>, printer: Option<Printer>) -> Result<u8, Failure> {
        let over = self.options.over.as_deref().map(|over| mount::directory(over, "--over")).transpose()?;
        namespace::prepare_to_mount();
        let disk = self.options.disk.check(true)?;
        disk.warn_of_ineffective_rules(over.as_deref().as_slice());
        let mut signals = Signals::new([SIGCHLD, SIGINT, SIGQUIT, SIGTERM, SIGHUP])?;

        let work = tempfile::Builder::new()
            .prefix("quotafs-run-")
            .tempdir()
            .context("cannot create a temporary directory")?;
        let home = std::fs::canonicalize(work.path())?;
        if let Some(over) = over.as_ref().filter(|over| home.starts_with(over)) {
            return Err(Failure::Usage(format!(
                "{} holds the temporary directory: set TMPDIR to another",
                over.display()
            )));
        }
        let backing = home.join("backing");
        let mountpoint = home.join("disk");
        [&backing, &mountpoint].into_iter().try_for_each(std::fs::create_dir)?;

        let volume = disk.open(over.as_ref().unwrap_or(&backing), &mut |_| ())?;
        let volume = if over.is_some() { volume } else { volume.disposable() };
        disk.faults.stay_off();
        let socket = std::path::absolute(control.unwrap_or_else(|| socket_of(&mountpoint)))?;
        let mounted = Mount::temporary(volume, disk.faults.clone(), &mountpoint)
            .and_then(|mount| CommandDisk::new(mount, socket))
            .context("cannot mount")?;

        let words = if over.is_some() { self.command } else { script_path::in_arguments(self.command) };
        let mut command = Command::new(words.first().cloned().unwrap_or_default());
        command.args(words.iter().skip(1));
        mounted.export(over.as_ref().unwrap_or(&mountpoint), &mut command);
        match &over {
            Some(over) => namespace::bind_over(&mut command, &mountpoint, over)?,
            None => drop(command.current_dir(&mountpoint).env("PWD", &mountpoint)),
        }

        let sync_calls = watch_sync_calls(&mut command, &mounted)?;
        let trace = printer.map(|printer| (mounted.mount.trace(), printer));
        let mut run = || wait(&mut start(&mut command)?, &mut signals, &disk.faults);
        let code = match trace {
            Some((trace, printer)) => printer.print_during(|timeout: Duration| trace.read(timeout), run)?,
            None => run()?,
        };

        if sync_calls.is_some_and(|calls| calls.is_unseen()) {
            warn(crate::sync_calls::UNSEEN.to_owned());
        }
        fault::warn_of_unfired(&disk.faults.list());
        Ok(code)
    }
}

/// Intercepts the command's `sync(2)` and `syncfs(2)`, if the disk tracks durability.
fn watch_sync_calls(command: &mut Command, disk: &CommandDisk) -> io::Result<Option<SyncCalls>> {
    if !disk.mount.volume().has_record() {
        return Ok(None);
    }
    let kernel = disk.mount.kernel().clone();
    let faults = disk.mount.faults().clone();
    let sync = move |_| {
        if !faults.has_outage()
            && let Err(error) = kernel.sync()
        {
            tracing::warn!(%error, "cannot sync the backing filesystem");
        }
    };
    SyncCalls::watch(command, disk.mount.path(), sync).map(Some)
}

/// Starts the command. The kernel kills it if the calling thread ends first, as it does when quotafs is killed.
fn start(command: &mut Command) -> Result<Child, Failure> {
    let parent = getpid();
    let end_with_parent = move || {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        // The parent may have died before that call.
        if getppid() == Some(parent) { Ok(()) } else { Err(rustix::io::Errno::SRCH.into()) }
    };
    // SAFETY: the closure only makes system calls, and neither allocates nor takes a lock.
    unsafe { command.pre_exec(end_with_parent) };
    command.spawn().map_err(|error| {
        if error.raw_os_error() == Some(namespace::BIND_FAILED.raw_os_error()) {
            return Failure::Failed(anyhow::anyhow!("--over needs root, or unprivileged user namespaces"));
        }
        warn(format!("cannot start {}: {error}", command.get_program().display()));
        Failure::Exit(if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { CANNOT_EXECUTE })
    })
}

/// Pass signals on until the command exits. Returns its exit code, as a shell reports it.
fn wait(child: &mut Child, signals: &mut Signals, faults: &Faults) -> Result<u8, Failure> {
    loop {
        if let Some(status) = child.try_wait()? {
            let code = status.code().or(status.signal().map(|signal| 128 + signal));
            return Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(OWN_FAILURE));
        }
        for signal in signals.wait().filter(|signal| *signal != SIGCHLD) {
            // Do not forward keyboard signals: the terminal already sent them to the whole foreground process
            // group.
            let is_delivered = matches!(signal, SIGINT | SIGQUIT) && is_in_foreground();
            if let Some(signal) = Signal::from_named_raw(signal).filter(|_| !is_delivered) {
                // Ignore the error: the child may already have exited.
                let _ = kill_process(Pid::from_child(child), signal);
            }
            // Remove the rules that delay or hang calls: a process blocked in a FUSE call cannot handle the
            // signal.
            for status in faults.list().iter().filter(|status| status.rule.effect.waits()) {
                faults.remove(&status.rule.name);
            }
        }
    }
}

fn is_in_foreground() -> bool {
    let Ok(terminal) = std::fs::File::open("/dev/tty") else { return false };
    // SAFETY: `tcgetpgrp` takes no pointers, and `terminal` keeps the descriptor open.
    let group = unsafe { libc::tcgetpgrp(std::os::fd::AsRawFd::as_raw_fd(&terminal)) };
    group == getpgrp().as_raw_pid()
}
