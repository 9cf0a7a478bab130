//! A sweep worker, which runs the workload repeatedly on its own mount.
//!
//! Between runs, the worker keeps its mount and replaces the contents, which is faster than remounting. Each worker
//! runs the setup step on its own mount, so that absolute paths stored in the data stay valid.

use std::cell::OnceCell;
use std::fs::{self, File};
use std::hash::BuildHasher as _;
use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use super::child::{Exit, Launcher};
use super::injector::{History, Injector};
use super::output::{Output, collect_during};
use super::step::{Action, Context};
use super::{Error, Fault, Point, Step, Sweep, tree};
use crate::command_disk::CommandDisk;
use crate::control::socket_of;
use crate::durability::{CrashState, Loss, MixedFile, Snapshot, Survives, Survivors};
use crate::fault::{Faults, Operation};
use crate::mount::Mount;
use crate::volume::{Numbers, Volume};

/// The number of runs after which the disk is remounted. The volume assigns new node IDs at each simulated crash
/// or reload, up to twice per run. The IDs repeat after 256 such changes, and could then collide with inodes that
/// the kernel still remembers.
const RUNS_PER_MOUNT: usize = 100;
/// The number of trailing bytes of a command's output to include in reports.
const TAIL_BYTES: usize = 2000;

/// The file names of a run's artifacts.
pub(super) const DISK: &str = "disk";
pub(super) const OUTPUT: &str = "output";
pub(super) const ERRORS: &str = "errors";
pub(super) const CHECK_OUTPUT: &str = "check-output";
pub(super) const TRACE: &str = "trace";
const OUTPUT_BEFORE_FAULT: &str = "output-before-fault";

#[derive(Debug)]
pub(super) struct Job<'a> {
    sweep: &'a Sweep,
    number: usize,
    home: PathBuf,
    disk: Option<CommandDisk>,
    runs: usize,
    /// The inode numbers of the setup's result, and of the disk that [`keep_disk`](Self::keep_disk) has saved.
    initial_numbers: Numbers,
    kept_numbers: Numbers,
    pub(super) timeout: Duration,
    /// Whether to rerun the workload before each check. This is needed if the check consumes state that the workload
    /// leaves outside the mount.
    pub(super) repeats_workload: bool,
    has_checked_since_workload: bool,
    /// Runs external commands. It is started on first use, because steps that are Rust functions do not need it.
    launcher: OnceCell<Launcher>,
}

/// A snapshot of the disk at the moment of a simulated power loss.
#[derive(Debug)]
pub(super) struct Crash {
    pub(super) snapshot: Snapshot,
    numbers: Numbers,
    /// Whether this is a second power loss, injected while the check was recovering from the first.
    pub(super) is_in_recovery: bool,
    _directory: tempfile::TempDir,
}

/// The result of one run.
#[derive(Debug)]
pub(super) struct Trial {
    pub(super) history: History,
    pub(super) workload: Exit,
    output: Vec<u8>,
    /// The length of the workload's whole output.
    pub(super) output_bytes: u64,
    /// The changes discarded by the power loss that made the check fail, and the files that lost only some of theirs.
    pub(super) lost: Loss,
    pub(super) mixed: Vec<MixedFile>,
    /// The filesystem calls that the check command made. Set only while the states of a second power loss are checked,
    /// which was injected while the check was running.
    pub(super) recovery: Option<History>,
    /// How the check command ended, or `None` if it was skipped because the workload timed out.
    pub(super) check: Option<Exit>,
}

impl Trial {
    pub(super) fn output_hash(&self) -> u64 {
        foldhash::quality::FixedState::default().hash_one(&self.output)
    }

    /// The calls up to the latest fault.
    pub(super) fn last_history(&self) -> &History {
        self.recovery.as_ref().unwrap_or(&self.history)
    }

    pub(super) fn has_passed(&self) -> bool {
        self.check == Some(Exit::SUCCESS)
    }
}

impl<'a> Job<'a> {
    /// Mount a disk below `work`, and run the setup on it.
    pub(super) fn start(
        sweep: &'a Sweep,
        work: &Path,
        number: usize,
        timeout: Duration,
    ) -> Result<Self, Error> {
        // Zero-pad the job number, so that a workload that stores its path writes the same number of bytes in
        // every job.
        let home = work.join(format!("job-{number:03}"));
        for name in ["backing", "mount", "initial", "run/disk"] {
            fs::create_dir_all(home.join(name))?;
        }

        let mut job = Self {
            sweep,
            number,
            home,
            disk: None,
            runs: 0,
            initial_numbers: Numbers::default(),
            kept_numbers: Numbers::default(),
            timeout,
            repeats_workload: false,
            has_checked_since_workload: false,
            launcher: OnceCell::new(),
        };
        job.mount()?;

        if let Some(setup) = &sweep.setup {
            let output = job.output(OUTPUT)?;
            let exit = job.execute(setup, None, (&output, &output), |_| None, None)?;
            if exit != Exit::SUCCESS {
                return Err(Error::Setup { exit: exit.to_string(), output: job.tail(OUTPUT) });
            }
        }
        job.initial_numbers = job.copy_disk(&job.home.join("initial"))?;
        Ok(job)
    }

    fn mount(&mut self) -> Result<(), Error> {
        self.launcher.take();
        self.disk = None;
        let volume = Volume::open(&self.home.join("backing"), self.sweep.limits, &mut |_| ());
        let volume = volume.map_err(io::Error::other)?.with_model(self.sweep.model).disposable();
        let mountpoint = self.home.join("mount");
        let faults = Faults::new(self.sweep.seed, true);
        let mount = Mount::for_sweep(volume, faults, &mountpoint).map_err(Error::Mount)?;
        self.disk = Some(CommandDisk::new(mount, socket_of(&mountpoint)).map_err(Error::Mount)?);
        Ok(())
    }

    fn disk(&self) -> io::Result<&CommandDisk> {
        self.disk.as_ref().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// The path of an artifact of the last run.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.join("run").join(name)
    }

    fn create(&self, name: &str) -> io::Result<File> {
        let file = File::options().create(true).append(true).open(self.path(name))?;
        if file.metadata()?.len() > 0 {
            file.set_len(0)?;
        }
        Ok(file)
    }

    fn output(&self, name: &str) -> io::Result<Arc<Output>> {
        Ok(Arc::new(Output::new(self.create(name)?)?))
    }

    pub(super) fn tail(&self, name: &str) -> String {
        let text = fs::read(self.path(name)).unwrap_or_default();
        let tail = text.get(text.len().saturating_sub(TAIL_BYTES)..).unwrap_or_default();
        String::from_utf8_lossy(tail).trim_end().to_owned()
    }

    /// Runs the workload from the initial state, and then runs the check once. Use this for faults that can leave
    /// only one disk state.
    pub(super) fn run(&mut self, point: Option<Point>) -> Result<Trial, Error> {
        let mut trial = self.run_workload(point)?;
        let mount = &self.disk()?.mount;
        let hit = trial.history.hit().map(|call| call.traced.operation);
        let survivors = match (point.map(Point::fault), hit) {
            // After a failed sync, simulate a power loss that discards as little else as possible, so that a failed
            // check can be blamed on that sync. For a directory sync, discard the unsynced entries. For a file sync,
            // let everything survive: the failed sync's own blocks are lost regardless.
            (Some(Fault::Fsync), Some(Operation::Fsyncdir)) => {
                Some(Survivors { names: Survives::Nothing, data: Survives::Everything })
            }
            (Some(fault), _) if fault.loses_power() => Some(Survives::Everything.into()),
            _ => None,
        };
        if let Some(survivors) = survivors {
            mount.kernel().crash(survivors).map_err(io::Error::other)?;
        }
        mount.faults().clear();
        mount.volume().set_limits(self.sweep.limits)?;

        // Save a copy of the disk first, because the check may repair it.
        self.keep_disk()?;
        if !matches!(trial.workload, Exit::TimedOut(_)) {
            trial.check = Some(self.check(point, trial.workload, None)?);
        }
        Ok(trial)
    }

    /// Reruns the check on the disk saved from the fault-free run, and returns whether it passes again.
    pub(super) fn is_check_repeatable(&mut self) -> Result<bool, Error> {
        let (kept, numbers) = (self.path(DISK), self.kept_numbers.clone());
        self.load(|backing| Ok(numbers.of_copies(&tree::copy(&kept, backing)?)))?;
        Ok(self.check(None, Exit::SUCCESS, None)? == Exit::SUCCESS)
    }

    /// Run the workload on the initial state until the power is lost.
    pub(super) fn run_until_power_loss(&mut self, point: Point) -> Result<(Trial, Crash), Error> {
        let trial = self.run_workload(Some(point))?;
        if matches!(trial.workload, Exit::TimedOut(_)) {
            self.keep_disk()?;
        }
        Ok((trial, self.take_crash(false)?))
    }

    pub(super) fn take_crash(&self, is_in_recovery: bool) -> io::Result<Crash> {
        let directory = tempfile::Builder::new().prefix("crash-").tempdir_in(&self.home)?;
        let mount = &self.disk()?.mount;
        // A function can leave a mapping behind.
        mount.kernel().write_back();
        let snapshot = mount.volume().take_snapshot(directory.path())?;
        Ok(Crash { snapshot, numbers: mount.volume().numbers(), is_in_recovery, _directory: directory })
    }

    /// Runs the check on a crash state. If `cut` is set, injects a second power loss at that point of the check.
    /// The check's calls are recorded only with `Sweep::interrupt_recovery`.
    pub(super) fn check_state(
        &mut self,
        point: Point,
        trial: &Trial,
        crash: &Crash,
        lost: &CrashState,
        cut: Option<Point>,
    ) -> Result<(Exit, History), Error> {
        if std::mem::replace(&mut self.has_checked_since_workload, true) && self.repeats_workload {
            self.run_workload(Some(point))?;
            self.has_checked_since_workload = true;
            for name in [OUTPUT, OUTPUT_BEFORE_FAULT] {
                self.create(name)?.write_all(&trial.output)?;
            }
        }
        self.load(|backing| Ok(crash.numbers.of_copies(&crash.snapshot.make(lost, backing)?)))?;

        let is_observed = self.sweep.interrupts_recovery && !crash.is_in_recovery;
        let injector = is_observed.then(|| self.injector(cut, CHECK_OUTPUT)).transpose()?;
        let exit = self.check(Some(point), trial.workload, injector.as_ref())?;
        Ok((exit, injector.map(|injector| injector.take_history()).unwrap_or_default()))
    }

    /// Saves a crash state as the run's `disk` artifact, which shows the disk before the check ran.
    pub(super) fn keep_state(&self, crash: &Crash, lost: &CrashState) -> io::Result<()> {
        tree::empty(&self.path(DISK))?;
        crash.snapshot.make(lost, &self.path(DISK)).map(drop)
    }

    fn keep_disk(&mut self) -> io::Result<()> {
        tree::empty(&self.path(DISK))?;
        self.kept_numbers = self.copy_disk(&self.path(DISK))?;
        Ok(())
    }

    /// Copies the disk's contents, and returns the inode numbers of the copy.
    fn copy_disk(&self, to: &Path) -> io::Result<Numbers> {
        let copies = tree::copy(&self.home.join("backing"), to)?;
        Ok(self.disk()?.mount.volume().numbers().of_copies(&copies))
    }

    /// Replaces the disk's contents: empties the backing directory, then calls `fill` to populate it and to give its
    /// inode numbers.
    fn load(&mut self, fill: impl FnOnce(&Path) -> io::Result<Numbers>) -> Result<(), Error> {
        self.runs += 1;
        if self.runs.is_multiple_of(RUNS_PER_MOUNT) {
            self.mount()?;
        }
        let mount = &self.disk()?.mount;
        let backing = self.home.join("backing");
        mount.faults().clear();
        mount.volume().set_limits(self.sweep.limits)?;
        Ok(mount.kernel().reload(|| tree::empty(&backing).and_then(|()| fill(&backing)))?)
    }

    fn injector(&self, point: Option<Point>, output: &str) -> io::Result<Arc<Injector>> {
        let kernel = self.disk()?.mount.kernel().clone();
        Ok(Arc::new(Injector::new(point, self.sweep.model, kernel, self.output(output)?)))
    }

    fn run_workload(&mut self, point: Option<Point>) -> Result<Trial, Error> {
        let (initial, numbers) = (self.home.join("initial"), self.initial_numbers.clone());
        self.load(|backing| Ok(numbers.of_copies(&tree::copy(&initial, backing)?)))?;
        self.has_checked_since_workload = false;
        self.create(CHECK_OUTPUT)?;

        let errors = self.output(ERRORS)?;
        let injector = self.injector(point, OUTPUT)?;
        let output = &*injector.output;
        let input = |_: &mut Command| self.sweep.input.clone();
        let workload = self.execute(&self.sweep.workload, None, (output, &errors), input, Some(&injector))?;

        let history = injector.take_history();
        let is_off = point.is_some_and(|point| matches!(point.fault(), Fault::PowerLoss | Fault::TornWrite));
        // A command's other threads store and print until they are killed. Only a function runs on after that.
        let was_killed = is_off && !matches!(self.sweep.workload.0, Action::Function(_));
        let before_fault = match history.hit() {
            Some(call) if !was_killed => call.output_bytes,
            _ => u64::MAX,
        };
        let mut before = Vec::new();
        io::copy(&mut io::Read::take(File::open(self.path(OUTPUT))?, before_fault), &mut before)?;
        self.create(OUTPUT_BEFORE_FAULT)?.write_all(&before)?;
        if is_off {
            output.file().set_len(before.len() as u64)?;
        }
        Ok(Trial {
            history,
            workload,
            output: before,
            output_bytes: output.bytes(),
            lost: Loss::default(),
            mixed: Vec::new(),
            recovery: None,
            check: None,
        })
    }

    fn check(
        &self,
        point: Option<Point>,
        workload: Exit,
        injector: Option<&Arc<Injector>>,
    ) -> io::Result<Exit> {
        let output = match injector {
            Some(injector) => injector.output.clone(),
            None => self.output(CHECK_OUTPUT)?,
        };
        let describe = |command: &mut Command| {
            self.describe_run(command, point, workload);
            Some(self.path(OUTPUT))
        };
        self.execute(&self.sweep.check, point, (&output, &output), describe, injector)
    }

    /// Passes the workload's output, exit status and fault to the check command.
    fn describe_run(&self, command: &mut Command, point: Option<Point>, workload: Exit) {
        let text = |text: Option<String>| text.unwrap_or_else(|| "none".to_owned());
        command
            .env("QUOTAFS_OUTPUT", self.path(OUTPUT))
            .env("QUOTAFS_OUTPUT_BEFORE_FAULT", self.path(OUTPUT_BEFORE_FAULT))
            .env("QUOTAFS_STATUS", workload.status().to_string())
            .env("QUOTAFS_POINT", text(point.map(|point| point.to_string())))
            .env("QUOTAFS_FAULT", text(point.map(|point| point.fault().to_string())));
    }

    /// Runs the setup, workload or check. For an external command, `prepare` sets its environment and returns the
    /// file to use as stdin.
    fn execute(
        &self,
        step: &Step,
        point: Option<Point>,
        (output, errors): (&Output, &Output),
        prepare: impl FnOnce(&mut Command) -> Option<PathBuf>,
        injector: Option<&Arc<Injector>>,
    ) -> io::Result<Exit> {
        let disk = self.disk()?;
        let directory = disk.mount.path();
        let _subscription = injector.map(|injector| disk.mount.kernel().observers.add(injector.clone()));

        if let Action::Function(function) = &step.0 {
            let context =
                Context { directory, printed: output.file(), workload_output: &self.path(OUTPUT), point };
            let error = match catch_unwind(AssertUnwindSafe(|| function(&context))) {
                Ok(Ok(())) => return Ok(Exit::SUCCESS),
                Ok(Err(error)) => error.to_string(),
                Err(panic) => {
                    let message = panic.downcast_ref::<String>().map(String::as_str);
                    format!("panicked: {}", message.or(panic.downcast_ref().copied()).unwrap_or_default())
                }
            };
            return writeln!(errors.file(), "{error}").map(|()| Exit::Code(1));
        }

        let words = step.words().unwrap_or_default();
        let (program, arguments) =
            words.split_first().ok_or_else(|| io::Error::other("a command is empty"))?;
        if words.iter().any(|word| word.as_encoded_bytes().contains(&0)) {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "a command contains a NUL byte"));
        }
        let mut command = Command::new(program);
        command.args(arguments).current_dir(directory).env("PWD", directory);
        // A workload prints a line to tell the check that a write is complete. Set `PYTHONUNBUFFERED`, or Python
        // would buffer those lines and lose them when a simulated power loss kills it.
        command.env("QUOTAFS_JOB", self.number.to_string()).env("PYTHONUNBUFFERED", "1");
        disk.export(directory, &mut command);
        let input = File::open(prepare(&mut command).unwrap_or_else(|| "/dev/null".into()))?;

        let launcher = self.launcher()?;
        let streams = [input.as_fd(), output.pipe(), errors.pipe()];
        collect_during([output, errors], || {
            launcher.run(&command, streams, injector, self.timeout, &self.sweep.stop)
        })
    }

    fn launcher(&self) -> io::Result<&Launcher> {
        if let Some(launcher) = self.launcher.get() {
            return Ok(launcher);
        }
        let launcher = Launcher::start(self.disk()?.mount.path())?;
        Ok(self.launcher.get_or_init(|| launcher))
    }

    /// Whether `sync(2)` was intercepted in the commands run so far.
    pub(super) fn sees_sync_calls(&self) -> bool {
        self.launcher.get().is_some_and(Launcher::sees_sync_calls)
    }

    /// Copies the last run's artifacts into an empty directory.
    pub(super) fn save(&self, trial: &Trial, to: &Path) -> io::Result<()> {
        let mut trace = io::BufWriter::new(self.create(TRACE)?);
        for (heading, history) in [("", Some(&trial.history)), ("the check:\n", trial.recovery.as_ref())] {
            let Some(history) = history else { continue };
            write!(trace, "{heading}")?;
            for (index, call) in history.calls.iter().enumerate() {
                let mark = if history.hit == Some(index) { "  <- fault" } else { "" };
                writeln!(trace, "{}{mark}", call.traced)?;
            }
        }
        trace.flush()?;
        tree::copy(&self.home.join("run"), to).map(drop)
    }
}

impl Drop for Job<'_> {
    fn drop(&mut self) {
        self.launcher.take();
        self.disk = None;
        if let Err(error) = tree::remove(&self.home) {
            tracing::warn!(%error, path = %self.home.display(), "cannot remove a job's directory");
        }
    }
}
