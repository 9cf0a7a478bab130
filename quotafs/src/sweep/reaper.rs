//! Runs commands under a subreaper, so that all their descendants can be found and killed, even those that
//! daemonize.
//!
//! One subreaper runs many commands in turn, because a `fork` of this process takes longer than a short command.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{self, IoSlice, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use rustix::process::{Pid, Signal, kill_process};

use super::reaper_process::{NO_DESCENDANTS, REQUEST_BYTES_MAX, ReaperProcess};
use crate::process;

/// The time that killed processes get to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between scans for remaining descendants.
const KILL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 2_000_000 };

/// A command's standard input, output and error.
pub(super) type Streams<'a> = [BorrowedFd<'a>; 3];

#[derive(Debug)]
pub(super) struct Reaper {
    process: Child,
    socket: UnixStream,
}

impl Reaper {
    /// Starts the subreaper process. `prepare` can configure it, for example with a seccomp filter, and every command
    /// that it runs inherits that configuration.
    pub(super) fn start<T>(prepare: impl FnOnce(&mut Command) -> io::Result<T>) -> io::Result<(Self, T)> {
        // The program name is a placeholder: the child runs in `pre_exec` and never reaches `exec`.
        let mut command = Command::new("subreaper");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        let prepared = prepare(&mut command)?;

        let (socket, theirs) = UnixStream::pair()?;
        let mut process = ReaperProcess::new(theirs);
        // SAFETY: `run` neither allocates nor takes a lock.
        unsafe { command.pre_exec(move || process.run()) };
        Ok((Self { process: command.spawn()?, socket }, prepared))
    }

    /// Starts `command` in a new process group. Only the command's program, arguments,
    /// environment and working directory are used. Call [`kill_all`](Self::kill_all) before spawning the next
    /// command.
    pub(super) fn spawn(&self, command: &Command, streams: Streams<'_>) -> io::Result<()> {
        match self.request(&[], command, streams) {
            // As `execvp` does, let the shell run a script that has no `#!` line.
            Err(error) if error.raw_os_error() == Some(libc::ENOEXEC) => {
                self.request(&["/bin/sh", "-c", r#"exec "$0" "$@""#], command, streams)
            }
            spawned => spawned,
        }
    }

    fn request(&self, prefix: &[&str], command: &Command, streams: Streams<'_>) -> io::Result<()> {
        let mut arguments: Vec<_> = prefix.iter().map(OsStr::new).collect();
        arguments.push(command.get_program());
        arguments.extend(command.get_args());
        let directory = command.get_current_dir().unwrap_or(Path::new("/"));
        let strings = encode(directory, &arguments, &environment(command))?;

        let header = [strings.len(), arguments.len()].map(usize::to_ne_bytes);
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&streams));
        sendmsg(&self.socket, &[IoSlice::new(header.as_flattened())], &mut control, SendFlags::NOSIGNAL)?;
        (&self.socket).write_all(&strings)?;

        let report = self.read_report()?;
        if report > 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(-report)) }
    }

    /// The PID of the subreaper, whose descendants are the command's processes.
    pub(super) fn id(&self) -> u32 {
        self.process.id()
    }

    /// Waits for the command and returns its exit status, or `None` on timeout.
    pub(super) fn wait(&self, timeout: &Timespec) -> io::Result<Option<ExitStatus>> {
        Ok(self.poll_report(timeout)?.map(ExitStatus::from_raw))
    }

    /// Kills the descendants that are left, and waits until they have exited.
    pub(super) fn kill_all(&self) -> io::Result<()> {
        let start = Instant::now();
        while self.poll_report(&KILL_INTERVAL)? != Some(NO_DESCENDANTS) {
            // Kill only direct children. Their children are reparented to the subreaper, and killed in the next
            // iteration.
            for child in process::children(self.process.id()) {
                if start.elapsed() > KILL_TIMEOUT {
                    return Err(io::Error::other(format!("process {child} does not exit after SIGKILL")));
                }
                // Ignore errors, because the child may already have exited.
                let _ = Pid::from_raw(child.cast_signed()).map(|id| kill_process(id, Signal::KILL));
            }
        }
        Ok(())
    }

    fn poll_report(&self, timeout: &Timespec) -> io::Result<Option<i32>> {
        match poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], Some(timeout)) {
            Ok(0) | Err(Errno::INTR) => Ok(None),
            Ok(_) => self.read_report().map(Some),
            Err(error) => Err(error.into()),
        }
    }

    fn read_report(&self) -> io::Result<i32> {
        let mut bytes = [0; 4];
        let read = (&self.socket).read_exact(&mut bytes);
        read.map_err(|_| io::Error::other("the command has killed its parent process"))?;
        Ok(i32::from_ne_bytes(bytes))
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        // Ignore errors: `kill` and `wait` fail only if the subreaper has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns this process's environment with `command`'s overrides applied, as `NAME=value` strings.
fn environment(command: &Command) -> Vec<OsString> {
    let mut variables: BTreeMap<_, _> = std::env::vars_os().collect();
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => variables.insert(name.to_owned(), value.to_owned()),
            None => variables.remove(name),
        };
    }
    variables.into_iter().map(|(name, value)| [name, value].join(OsStr::new("="))).collect()
}

/// Encodes the working directory, arguments and environment as consecutive NUL-terminated strings.
fn encode(directory: &Path, arguments: &[&OsStr], environment: &[OsString]) -> io::Result<Vec<u8>> {
    let mut strings = vec![directory.as_os_str()];
    strings.extend(arguments);
    strings.extend(environment.iter().map(OsString::as_os_str));

    let mut encoded = Vec::new();
    for string in &strings {
        if string.as_bytes().contains(&0) {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "a variable contains a NUL byte"));
        }
        encoded.extend_from_slice(string.as_bytes());
        encoded.push(0);
    }
    if encoded.len() + strings.len() * size_of::<usize>() > REQUEST_BYTES_MAX {
        return Err(Errno::TOOBIG.into());
    }
    Ok(encoded)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::fd::{AsFd as _, AsRawFd as _};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn start() -> Reaper {
        Reaper::start(|_| Ok(())).unwrap().0
    }

    fn output_of(reaper: &Reaper, command: &Command) -> io::Result<String> {
        let output = tempfile::NamedTempFile::new().unwrap();
        reaper.spawn(command, [output.as_fd(); 3])?;
        assert!(reaper.wait(&Timespec { tv_sec: 60, tv_nsec: 0 })?.is_some());
        reaper.kill_all()?;
        fs::read_to_string(output.path())
    }

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn a_command_leaves_no_process_variable_or_directory_to_the_next() {
        let reaper = start();
        let daemon = output_of(&reaper, &shell("(setsid sleep 1000 & printf $!)")).unwrap();
        assert!(!Path::new("/proc").join(daemon).exists());

        let script = r#"printf '%s|' "$REAPER_TEST" "$(pwd)" "$@""#;
        let mut first = shell(script);
        first.args(["sh", "", "a b"]).env("REAPER_TEST", "x=y").current_dir("/dev");
        assert_eq!(output_of(&reaper, &first).unwrap(), "x=y|/dev||a b|");
        assert_eq!(output_of(&reaper, &shell(script)).unwrap(), "|/|");
    }

    #[test]
    fn a_command_that_cannot_start_does_not_disturb_the_next() {
        let reaper = start();
        for (command, kind) in [
            (&mut Command::new("no-such-program"), io::ErrorKind::NotFound),
            (shell("true").current_dir("/no/such/directory"), io::ErrorKind::NotFound),
            (&mut shell(&" ".repeat(REQUEST_BYTES_MAX / 2)), io::ErrorKind::ArgumentListTooLong),
            (&mut shell(&" ".repeat(REQUEST_BYTES_MAX)), io::ErrorKind::ArgumentListTooLong),
            (shell("true").env("NAME", "a\0b"), io::ErrorKind::InvalidInput),
        ] {
            assert_eq!(output_of(&reaper, command).unwrap_err().kind(), kind);
            assert_eq!(output_of(&reaper, &shell("printf next")).unwrap(), "next");
        }
    }

    #[test]
    fn a_script_without_an_interpreter_line_runs_in_the_shell() {
        let script = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        fs::write(&script, "printf %s \"$1\"\n").unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(output_of(&start(), Command::new(&script).arg("a b")).unwrap(), "a b");
    }

    #[test]
    fn the_subreaper_keeps_only_the_descriptors_that_commands_inherit() {
        let private = File::open("/dev/zero").unwrap();
        let inherited = rustix::io::dup(&private).unwrap();
        let reaper = start();

        let script = format!("readlink /proc/$$/fd/{}", inherited.as_raw_fd());
        assert_eq!(output_of(&reaper, &shell(&script)).unwrap(), "/dev/zero\n");
        // The subreaper may use the number again, for a descriptor of its own.
        let file = fs::read_link(format!("/proc/{}/fd/{}", reaper.process.id(), private.as_raw_fd()));
        assert_ne!(file.ok().as_deref(), Some(Path::new("/dev/zero")));
    }
}
