//! `quotafs mount` and `quotafs unmount`.

use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::Args;
use sd_notify::NotifyState;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::disk::DiskOptions;
use super::fault::warn_of_unfired;
use super::{Failure, find_mount, namespace};
use crate::control::{Client, ClientError, Request, Server, Stop, mounted, socket_of};
use crate::fault::{Faults, RuleStatus};
use crate::mount::{detach_dead, find_dead, has_fusectl};
use crate::volume::Volume;
use crate::{Mount as Mounted, Size};

/// The number of inodes scanned between updates of the progress line.
const PROGRESS_STEP: u64 = 1000;
/// The interval at which the conditions that end a mount are polled.
const TICK: Duration = Duration::from_millis(50);

/// Serves until it is unmounted, or gets SIGTERM or SIGINT.
#[derive(Debug, Args)]
pub(super) struct Mount {
    /// The directory that stores the files; its existing content is included
    backing: PathBuf,
    /// The empty directory to mount on
    mountpoint: PathBuf,
    #[command(flatten)]
    disk: DiskOptions,
    /// After a rule's power loss, refuse changes by every process until the rule is removed [default: only by
    /// the program that was using the mount]
    #[arg(long)]
    stay_off: bool,
    /// Return when it is mounted, and serve in the background
    #[arg(long)]
    daemon: bool,
    /// Set in the child process of `--daemon`.
    #[arg(long, hide = true)]
    detached: bool,
}

impl Mount {
    pub(super) fn run(self, control: Option<&Path>) -> Result<(), Failure> {
        let backing = directory(&self.backing, "the backing directory")?;
        // A mount whose process was killed stays until the new one replaces it, so that writes keep failing meanwhile.
        let mountpoint = match find_dead(&self.mountpoint) {
            Some(mountpoint) => mountpoint,
            None => unused_mountpoint(&self.mountpoint, &backing)?,
        };
        check_nesting(&backing, &mountpoint)?;
        let disk = self.disk.check(false)?;
        if !self.detached {
            disk.warn_of_ineffective_rules(&[&mountpoint, &backing]);
            if !rustix::process::geteuid().is_root() && !has_fusectl() {
                namespace::warn_of_missing_fusectl();
            }
        }
        if self.stay_off {
            disk.faults.stay_off();
        }
        if self.daemon {
            return start_detached();
        }
        if self.detached {
            // Start a new session, so that terminal signals do not reach the daemon.
            rustix::process::setsid().map_err(io::Error::from).context("start a session")?;
        }
        serve(disk.open(&backing, &mut progress)?, disk.faults, &mountpoint, control, self.detached)
    }
}

/// The absolute path of a directory that can be read.
pub(super) fn directory(path: &Path, what: &str) -> Result<PathBuf, Failure> {
    let readable = || {
        std::fs::read_dir(path)?;
        std::fs::canonicalize(path)
    };
    readable().map_err(|error| {
        let path = path.display();
        match error.raw_os_error() {
            Some(libc::ENOTCONN) => Failure::Usage(format!(
                "{what} {path} is a mount whose process is gone: clean up with `quotafs unmount {path}`"
            )),
            _ => Failure::Usage(format!("{what} {path} has to be a directory that can be read: {error}")),
        }
    })
}

/// The absolute path of an empty directory on which nothing is mounted.
fn unused_mountpoint(path: &Path, backing: &Path) -> Result<PathBuf, Failure> {
    let mountpoint = directory(path, "the mount point")?;
    let m = mountpoint.display();
    let wrong = if mounted()?.iter().any(|(path, _)| *path == mountpoint) {
        format!("{m} is a mount point already: choose another, or unmount it first")
    } else if std::fs::read_dir(&mountpoint)?.next().is_some() && !backing.starts_with(&mountpoint) {
        // `check_nesting` has a better message if the directory holds the backing directory.
        format!("the mount point {m} is not empty: its files would be hidden")
    } else {
        return Ok(mountpoint);
    };
    Err(Failure::Usage(wrong))
}

fn check_nesting(backing: &Path, mountpoint: &Path) -> Result<(), Failure> {
    let b = backing.display();
    let m = mountpoint.display();
    let wrong = if backing.starts_with(mountpoint) {
        format!("the backing directory {b} lies in the mount point {m}, which would hide it")
    } else if mountpoint.starts_with(backing) {
        format!("the mount point {m} lies in the backing directory {b}, so the mount would hold itself")
    } else {
        return Ok(());
    };
    Err(Failure::Usage(wrong))
}

fn progress(inodes: u64) {
    if inodes.is_multiple_of(PROGRESS_STEP) && io::stderr().is_terminal() {
        let _ = write!(io::stderr(), "\rcounted {inodes} files and directories");
    }
}

/// Re-executes this command in the background, and waits until the child reports that it is ready.
fn start_detached() -> Result<(), Failure> {
    let arguments = std::env::args_os().skip(1).filter(|argument| argument != "--daemon");
    let mut child = Command::new(std::env::current_exe()?)
        .args(arguments)
        .arg("--detached")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context("start in the background")?;

    let mut ready = String::new();
    if let Some(output) = child.stdout.take() {
        BufReader::new(output).read_line(&mut ready)?;
    }
    if ready.is_empty() {
        let status = child.wait()?;
        // The child has already printed its error, so pass on only the kind of failure. Exit code 2 means invalid
        // arguments.
        return Err(if status.code() == Some(2) {
            Failure::Usage("nothing was mounted".to_owned())
        } else {
            Failure::Found
        });
    }
    io::stdout().write_all(ready.as_bytes())?;
    Ok(())
}

fn serve(
    volume: Volume,
    faults: Faults,
    mountpoint: &Path,
    control: Option<&Path>,
    detached: bool,
) -> Result<(), Failure> {
    let backing = volume.root().to_owned();
    let limits = volume.limits();
    let mut signals = Signals::new([SIGTERM, SIGINT, SIGHUP])?;
    let ((ended, end), (stop, stops)) = (channel(), channel());

    let mut mount = Mounted::new(volume, faults, mountpoint, ended)
        .with_context(|| format!("cannot mount on {}", mountpoint.display()))?;
    let socket = control.map_or_else(|| socket_of(mountpoint), Path::to_owned);
    let mut server = Server::start(&socket, &mount, stop)
        .with_context(|| format!("cannot listen at {}", socket.display()))?;

    let quota = limits.bytes.map_or_else(|| "no quota".to_owned(), |bytes| Size(bytes).to_string());
    writeln!(io::stdout(), "{} is mounted on {} with {quota}", backing.display(), mountpoint.display())?;
    // Tell systemd that the mount is ready. This is a no-op outside a `Type=notify` unit.
    sd_notify::notify(&[NotifyState::Ready]).context("tell systemd")?;
    if detached {
        let null = std::fs::OpenOptions::new().read(true).write(true).open("/dev/null")?;
        rustix::stdio::dup2_stdout(&null).map_err(io::Error::from)?;
        rustix::stdio::dup2_stderr(&null).map_err(io::Error::from)?;
    }

    let reply = serve_until_unmounted(&mut mount, &mut signals, &end, &stops);
    server.remove_socket();
    if let Some(reply) = reply {
        // Ignore a failed send: the client may have disconnected.
        let _ = reply.send(Ok(()));
    }
    drop(server);
    Ok(())
}

/// Serves until the filesystem is unmounted. If a client requested that, returns its reply channel.
fn serve_until_unmounted(
    mount: &mut Mounted,
    signals: &mut Signals,
    end: &Receiver<()>,
    stops: &Receiver<Stop>,
) -> Option<Sender<Result<(), String>>> {
    loop {
        match end.recv_timeout(TICK) {
            Err(RecvTimeoutError::Timeout) => {}
            Ok(()) | Err(RecvTimeoutError::Disconnected) => return None,
        }
        let signalled = signals.pending().next().is_some();
        let request = stops.try_recv().ok();
        let force = signalled || request.as_ref().is_some_and(|stop| stop.force);
        if !signalled && request.is_none() {
            continue;
        }
        if signalled {
            warn_of_unfired(&mount.faults().list());
        }
        match (mount.unmount(force), request) {
            (Ok(()), request) => return request.map(|stop| stop.done),
            (Err(error), Some(stop)) => {
                drop(stop.done.send(Err(describe_unmount_error(mount.path(), &error))))
            }
            (Err(error), None) => tracing::error!(%error, "cannot unmount"),
        }
    }
}

fn describe_unmount_error(mountpoint: &Path, error: &io::Error) -> String {
    let mountpoint = mountpoint.display();
    match error.raw_os_error() {
        Some(libc::EBUSY) => format!("{mountpoint} is in use; --force unmounts it anyway"),
        _ => format!("cannot unmount {mountpoint}: {error}"),
    }
}

pub(super) fn unmount(path: &Path, control: Option<&Path>, force: bool) -> Result<(), Failure> {
    let found = find_mount(path)?;
    let mountpoint = found.mountpoint.display();
    if !found.inside.as_os_str().is_empty() {
        return Err(Failure::Usage(format!(
            "{} is a path in the mount {mountpoint}: name the mount",
            path.display()
        )));
    }

    let socket = control.map_or_else(|| socket_of(&found.mountpoint), Path::to_owned);
    let unmount = |mut client: Client| {
        let faults: Vec<RuleStatus> = client.ask(&Request::ListFaults)?;
        client.ask(&Request::Unmount { force }).map(|()| warn_of_unfired(&faults))
    };
    match Client::connect(&socket).and_then(unmount) {
        Err(ClientError::Gone { .. }) => {}
        reply => return Ok(reply?),
    }

    // Nothing answers on the control socket, so assume that the FUSE server has died. Its mount no longer works for
    // anyone, so it is safe to force the unmount.
    detach_dead(&found.mountpoint)
        .map_err(|error| anyhow!(describe_unmount_error(&found.mountpoint, &error)))?;
    match std::fs::remove_file(&socket) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}
