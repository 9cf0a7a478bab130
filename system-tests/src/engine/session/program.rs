//! Runs the user's applications and commands as child processes of a scenario.

use std::fs::{self, File};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rustix::process::{
    Pid, Signal, kill_process_group, set_parent_process_death_signal, test_kill_process_group,
};

use super::output::Output;
use crate::cluster::tail;
use crate::plan::CommandLine;
use crate::plan::action::Settings;
use crate::wait::{self, Probe};

const BOOTSTRAP_VARIABLE: &str = "BOOTSTRAP_SERVERS";
const BOOTSTRAP_PLACEHOLDER: &str = "{bootstrap}";
/// The environment variable that gives applications the path of the `system-tests` executable.
const RUNNER_VARIABLE: &str = "SYSTEM_TESTS";
const OUTPUT_TAIL_LINES: usize = 12;
/// The exit code of a shell or JVM after SIGTERM.
const TERMINATED: i32 = 143;
/// How long to wait for child processes after their parent has exited.
const CHILDREN_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts a scenario's programs with their environment and log files.
pub(super) struct Launcher {
    pub(super) bootstrap: String,
    pub(super) working_directory: PathBuf,
    /// The directory for program output. Each program gets a subdirectory that contains its `output.log`.
    pub(super) outputs: PathBuf,
}

impl Launcher {
    /// Starts a program whose output is appended to the log of `name`.
    pub(super) fn start(
        &self,
        name: &str,
        line: &CommandLine,
        environment: &Settings,
    ) -> anyhow::Result<Program> {
        let fill = |text: &String| text.replace(BOOTSTRAP_PLACEHOLDER, &self.bootstrap);
        let words: Vec<_> = match line {
            CommandLine::Shell(script) => vec!["sh".into(), "-c".into(), fill(script)],
            CommandLine::Words(words) => words.iter().map(fill).collect(),
        };
        let (program, arguments) = words.split_first().context("the command is empty")?;
        let directory = self.outputs.join(name);
        fs::create_dir_all(&directory).with_context(|| format!("creating {}", directory.display()))?;
        let log = directory.join("output.log");
        let file = File::options().create(true).append(true).open(&log)?;
        let output_start = usize::try_from(file.metadata()?.len())?;
        let (output, writer) = Output::start(file)?;
        let working_directory = std::path::absolute(&self.working_directory)?;
        let mut command = Command::new(if program.contains('/') {
            working_directory.join(program)
        } else {
            program.into()
        });
        command
            .args(arguments)
            .current_dir(working_directory)
            .env(BOOTSTRAP_VARIABLE, &self.bootstrap)
            // Python buffers what it prints to a pipe, so a step could not wait for it.
            .env("PYTHONUNBUFFERED", "1")
            .envs(std::env::current_exe().map(|runner| (RUNNER_VARIABLE, runner)))
            .envs(environment.iter().map(|(key, value)| (key, fill(value))))
            .stdin(Stdio::null())
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .process_group(0);
        // SAFETY: between fork and exec only a system call is made, nothing is allocated or locked.
        unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::KILL))?)) };
        let child = command.spawn().with_context(|| format!("running {program}"))?;
        let watcher = watch(child.id())?;
        Ok(Program {
            watcher,
            group: Some(Pid::from_child(&child)),
            child,
            output,
            log,
            output_start,
            is_stopped: false,
            is_killed: false,
            is_paused: false,
            restart: Restart::Never,
            started: Instant::now(),
        })
    }
}

/// Starts a process that kills a process group once the runner has exited, even by SIGKILL. The signal for a parent's
/// death reaches only the group's first process.
fn watch(group: u32) -> anyhow::Result<Child> {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("read -r _; kill -s KILL -- -{group}")]).process_group(0);
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().context("running sh")
}

/// A process and its children, which are killed when this is dropped.
pub(super) struct Program {
    child: Child,
    /// See [`watch`]. It is killed when the group has ended.
    watcher: Child,
    /// The ID of the program's process group. Set to `None` once all its processes have exited, because the kernel
    /// may then reuse the ID.
    group: Option<Pid>,
    output: Arc<Output>,
    log: PathBuf,
    /// The length of the log before a step started this program.
    pub(super) output_start: usize,
    is_stopped: bool,
    is_killed: bool,
    is_paused: bool,
    pub(super) restart: Restart,
    started: Instant,
}

/// After which exits a program is started again. That is never so after a step has stopped or killed it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Restart {
    Never,
    OnFailure,
    Always,
}

impl Program {
    pub(super) fn status(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        let status = self.child.try_wait()?;
        // A program that is started next writes to the same log.
        self.output.flush()?;
        if status.is_some() && self.group.is_some_and(|group| test_kill_process_group(group).is_err()) {
            self.group = None;
            self.watcher.kill()?;
        }
        Ok(status)
    }

    pub(super) fn age(&self) -> Duration {
        self.started.elapsed()
    }

    /// Whether it has exited, and is to be started again.
    pub(super) fn awaits_restart(&mut self) -> anyhow::Result<bool> {
        Ok(self.status()?.is_some_and(|status| self.restarts_after(status)))
    }

    /// Whether it has exited, and is not to be started again.
    pub(super) fn has_ended(&mut self) -> anyhow::Result<bool> {
        Ok(self.status()?.is_some_and(|status| !self.restarts_after(status)))
    }

    fn restarts_after(&self, status: ExitStatus) -> bool {
        match self.restart {
            _ if self.was_interrupted() => false,
            Restart::Never => false,
            Restart::OnFailure => !status.success(),
            Restart::Always => true,
        }
    }

    pub(super) const fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Sends SIGSTOP or SIGCONT to the program and its children.
    pub(super) fn set_paused(&mut self, is_paused: bool) -> anyhow::Result<()> {
        ensure!(self.is_paused || !self.has_ended()?, "it is not running");
        self.is_paused = is_paused;
        self.signal(if is_paused { Signal::STOP } else { Signal::CONT });
        Ok(())
    }

    /// Whether a step has stopped or killed it.
    pub(super) const fn was_interrupted(&self) -> bool {
        self.is_stopped || self.is_killed
    }

    pub(super) fn log(&self) -> &Path {
        &self.log
    }

    pub(super) fn output(&self) -> anyhow::Result<String> {
        self.output.flush()?;
        read_from(&self.log, self.output_start)
    }

    /// Returns an error if the program has exited unsuccessfully, other than by a signal that the scenario sent,
    /// and is not to be started again.
    pub(super) fn check(&mut self) -> anyhow::Result<()> {
        let Some(status) = self.status()? else { return Ok(()) };
        let is_excused = self.is_killed
            && (self.restart != Restart::Never || status.signal() == Some(Signal::KILL.as_raw()));
        if is_excused || self.restarts_after(status) {
            return Ok(());
        }
        let is_terminated =
            status.code() == Some(TERMINATED) || status.signal() == Some(Signal::TERM.as_raw());
        ensure!(status.success() || (self.is_stopped && is_terminated), "{status}{}", self.last_lines());
        Ok(())
    }

    fn wait(&mut self, timeout: Duration) -> anyhow::Result<()> {
        Ok(wait::until(timeout, || {
            Ok(Probe::holds(self.status()?.is_some(), || "it is still running".into()))
        })?)
    }

    /// Sends SIGTERM, and fails unless the program then exits without an error.
    pub(super) fn stop(&mut self, timeout: Duration) -> anyhow::Result<()> {
        self.check()?;
        if self.awaits_restart()? {
            return self.kill();
        }
        self.is_stopped = true;
        self.is_paused = false;
        self.signal(Signal::TERM);
        // Resume the program in case it is paused, so that it can handle SIGTERM.
        self.signal(Signal::CONT);
        self.wait(timeout).context("waiting for its exit after SIGTERM")?;
        // Give the program's children time to exit, then kill any that remain.
        let _ = wait::until(CHILDREN_TIMEOUT, || {
            self.status().map(|_| Probe::holds(self.group.is_none(), String::new))
        });
        self.signal(Signal::KILL);
        self.check()
    }

    /// Sends SIGKILL to the program and its children, as in a crash.
    pub(super) fn kill(&mut self) -> anyhow::Result<()> {
        ensure!(!self.has_ended()?, "it is not running");
        self.is_killed = true;
        self.is_paused = false;
        self.signal(Signal::KILL);
        self.child.wait()?;
        self.check()
    }

    fn signal(&self, signal: Signal) {
        if let Some(group) = self.group {
            // Ignore the error: every process in the group may have exited already.
            let _ = kill_process_group(group, signal);
        }
    }

    pub(super) fn last_line(&self) -> String {
        self.output().map_or_else(|error| format!("{error:#}"), |output| tail(&output, 1))
    }

    fn last_lines(&self) -> String {
        match self.output().map(|output| tail(&output, OUTPUT_TAIL_LINES)) {
            Ok(lines) if lines.is_empty() => String::new(),
            Ok(lines) => format!("; the end of its output:\n{lines}"),
            Err(error) => format!("; {error:#}"),
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        // Reap the child. Ignore the error, which occurs only if the child was already reaped.
        let _ = self.child.wait();
        let _ = self.output.flush();
        let _ = self.watcher.kill().and_then(|()| self.watcher.wait());
    }
}

fn read_from(log: &Path, start: usize) -> anyhow::Result<String> {
    let bytes = fs::read(log).with_context(|| format!("reading {}", log.display()))?;
    Ok(String::from_utf8_lossy(bytes.get(start..).unwrap_or_default()).into_owned())
}
