//! One disk of a sweep, on which the workload runs again and again.
//!
//! The mount stays and its content is replaced, which is faster than mounting. Each job runs the setup on its
//! own disk, so absolute paths in the data stay valid.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use super::child::{self, Exit};
use super::injector::{History, Injector};
use super::step::{Action, Context};
use super::{Error, Fault, Point, Step, Sweep, tree};
use crate::control::socket_of;
use crate::durability::{Loss, Survives, Survivors};
use crate::fault::{Faults, Operation};
use crate::volume::Volume;
use crate::watched::{DIRECTORY_VARIABLE, Watched};

/// A run restarts the volume up to twice, and inode numbers repeat after 256 restarts.
const RUNS_PER_MOUNT: usize = 100;
/// The end of a step's output that reports show.
const TAIL_BYTES: usize = 2000;

/// The files that describe a run.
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
    disk: Option<Watched>,
    runs: usize,
    pub(super) timeout: Duration,
}

/// The result of one run.
#[derive(Debug)]
pub(super) struct Trial {
    pub(super) history: History,
    pub(super) workload: Exit,
    /// The changes that were not durable when the power was lost, and those of them that were lost.
    pub(super) unsynced: Loss,
    pub(super) lost: Loss,
    /// `None` if the workload timed out.
    pub(super) check: Option<Exit>,
}

impl Trial {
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
        // Paths of equal length keep the writes of all jobs alike.
        let home = work.join(format!("job-{number:03}"));
        for name in ["backing", "mount", "initial", "run/disk"] {
            fs::create_dir_all(home.join(name))?;
        }
        let mut job = Self { sweep, number, home, disk: None, runs: 0, timeout };
        job.mount()?;
        if let Some(setup) = &sweep.setup {
            let output = job.create(OUTPUT)?;
            let exit = job.execute(setup, None, (&output, &output), |_| Ok(()), None)?;
            if exit != Exit::SUCCESS {
                return Err(Error::Setup { exit: exit.to_string(), output: job.tail(OUTPUT) });
            }
        }
        tree::copy(&job.home.join("backing"), &job.home.join("initial"))?;
        Ok(job)
    }

    fn mount(&mut self) -> Result<(), Error> {
        self.disk = None;
        let volume = Volume::open(&self.home.join("backing"), self.sweep.limits, &mut |_| ());
        let volume = volume.map_err(io::Error::other)?.with_model(self.sweep.model).disposable();
        let mountpoint = self.home.join("mount");
        let mut disk =
            Watched::mount(volume, Faults::new(self.sweep.seed, true), &mountpoint).map_err(Error::Mount)?;
        disk.listen(socket_of(&mountpoint))?;
        self.disk = Some(disk);
        Ok(())
    }

    fn disk(&self) -> io::Result<&Watched> {
        self.disk.as_ref().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// A file that describes the last run.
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

    pub(super) fn tail(&self, name: &str) -> String {
        let text = fs::read(self.path(name)).unwrap_or_default();
        let tail = text.get(text.len().saturating_sub(TAIL_BYTES)..).unwrap_or_default();
        String::from_utf8_lossy(tail).trim_end().to_owned()
    }

    /// Run the workload on the initial state with a fault, and then the check. `survivors` applies to the
    /// power loss of [`Fault::PowerLoss`].
    pub(super) fn run(&mut self, point: Option<Point>, survivors: Survivors) -> Result<Trial, Error> {
        self.reset()?;
        let (history, workload) = self.run_workload(point)?;
        let mut trial =
            Trial { history, workload, unsynced: Loss::default(), lost: Loss::default(), check: None };
        let mount = &self.disk()?.mount;
        let hit = trial.history.hit().map(|call| call.traced.operation);
        let survivors = match (point.map(Point::fault), hit) {
            (Some(Fault::PowerLoss), _) => Some(survivors),
            // Only the changes that the failed sync was for are lost, so that it alone is the cause.
            (Some(Fault::Fsync), Some(Operation::Fsyncdir)) => {
                Some(Survivors { names: Survives::Nothing, data: Survives::Everything })
            }
            (Some(Fault::Fsync | Fault::TornWrite), _) => Some(Survives::Everything.into()),
            _ => None,
        };
        if let Some(survivors) = survivors {
            trial.unsynced = mount.volume().unsynced().map_err(io::Error::other)?;
            trial.lost = mount.kernel().crash(survivors).map_err(io::Error::other)?;
        }
        mount.faults().clear();
        mount.volume().set_limits(self.sweep.limits)?;
        // The check may repair the disk.
        tree::empty(&self.path(DISK))?;
        tree::copy(&self.home.join("backing"), &self.path(DISK))?;
        let output = self.create(CHECK_OUTPUT)?;
        if !matches!(workload, Exit::TimedOut(_)) {
            let describe = |command: &mut Command| self.describe_run(command, point, workload);
            trial.check = Some(self.execute(&self.sweep.check, point, (&output, &output), describe, None)?);
        }
        Ok(trial)
    }

    fn reset(&mut self) -> Result<(), Error> {
        self.runs += 1;
        if self.runs.is_multiple_of(RUNS_PER_MOUNT) {
            self.mount()?;
        }
        let (mount, backing) = (&self.disk()?.mount, self.home.join("backing"));
        mount.faults().clear();
        mount.volume().set_limits(self.sweep.limits)?;
        let replace =
            || tree::empty(&backing).and_then(|()| tree::copy(&self.home.join("initial"), &backing));
        Ok(mount.kernel().reload(replace)?)
    }

    fn run_workload(&self, point: Option<Point>) -> io::Result<(History, Exit)> {
        let mount = &self.disk()?.mount;
        let (output, errors) = (self.create(OUTPUT)?, self.create(ERRORS)?);
        let injector =
            Arc::new(Injector::new(point, self.sweep.model, mount.volume().clone(), output.try_clone()?));
        let subscription = mount.kernel().observers.add(injector.clone());
        let input = |command: &mut Command| {
            if let Some(input) = &self.sweep.input {
                command.stdin(File::open(input)?);
            }
            Ok(())
        };
        let exit = self.execute(&self.sweep.workload, None, (&output, &errors), input, Some(&injector))?;
        drop(subscription);

        let history = injector.take_history();
        let before_fault = history.hit().map_or(u64::MAX, |call| call.output_bytes);
        let mut before = io::Read::take(File::open(self.path(OUTPUT))?, before_fault);
        let length = io::copy(&mut before, &mut self.create(OUTPUT_BEFORE_FAULT)?)?;
        if point.is_some_and(|point| matches!(point.fault(), Fault::PowerLoss | Fault::TornWrite)) {
            output.set_len(length)?;
        }
        Ok((history, exit))
    }

    /// Tell a check about the run that it checks.
    fn describe_run(&self, command: &mut Command, point: Option<Point>, workload: Exit) -> io::Result<()> {
        let text = |text: Option<String>| text.unwrap_or_else(|| "none".to_owned());
        command
            .stdin(File::open(self.path(OUTPUT))?)
            .env("QUOTAFS_OUTPUT", self.path(OUTPUT))
            .env("QUOTAFS_OUTPUT_BEFORE_FAULT", self.path(OUTPUT_BEFORE_FAULT))
            .env("QUOTAFS_STATUS", workload.status().to_string())
            .env("QUOTAFS_POINT", text(point.map(|point| point.to_string())))
            .env("QUOTAFS_FAULT", text(point.map(|point| point.fault().to_string())));
        Ok(())
    }

    fn execute(
        &self,
        step: &Step,
        point: Option<Point>,
        (output, mut errors): (&File, &File),
        prepare: impl FnOnce(&mut Command) -> io::Result<()>,
        injector: Option<&Injector>,
    ) -> io::Result<Exit> {
        let disk = self.disk()?;
        let directory = disk.mount.path();
        if let Action::Function(function) = &step.0 {
            let context = Context { directory, printed: output, workload_output: &self.path(OUTPUT), point };
            let error = match catch_unwind(AssertUnwindSafe(|| function(&context))) {
                Ok(Ok(())) => return Ok(Exit::SUCCESS),
                Ok(Err(error)) => error.to_string(),
                Err(panic) => {
                    let message = panic.downcast_ref::<String>().map(String::as_str);
                    format!("panicked: {}", message.or(panic.downcast_ref().copied()).unwrap_or_default())
                }
            };
            return writeln!(errors, "{error}").map(|()| Exit::Code(1));
        }
        let words = step.words().unwrap_or_default();
        let (program, arguments) =
            words.split_first().ok_or_else(|| io::Error::other("a command is empty"))?;
        let mut command = Command::new(program);
        command.args(arguments).current_dir(directory).env("PWD", directory);
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(errors.try_clone()?);
        // Python would hold acknowledgements back until it exits.
        command.env("QUOTAFS_JOB", self.number.to_string()).env("PYTHONUNBUFFERED", "1");
        disk.export(directory, &mut command);
        prepare(&mut command)?;
        let marker = [DIRECTORY_VARIABLE.as_bytes(), b"=", directory.as_os_str().as_bytes()].concat();
        let watch = |group| injector.into_iter().for_each(|injector| injector.watch(group));
        child::run(&mut command, &marker, (self.timeout, &self.sweep.stop), &watch)
    }

    /// Move the description of the last run to a new directory on the same filesystem.
    pub(super) fn save(&self, trial: &Trial, to: &Path) -> io::Result<()> {
        let mut trace = io::BufWriter::new(self.create(TRACE)?);
        for (index, call) in trial.history.calls.iter().enumerate() {
            let mark = if trial.history.hit == Some(index) { "  <- fault" } else { "" };
            writeln!(trace, "{}{mark}", call.traced)?;
        }
        trace.flush()?;
        fs::rename(self.home.join("run"), to)?;
        fs::create_dir_all(self.path(DISK))
    }
}

impl Drop for Job<'_> {
    fn drop(&mut self) {
        self.disk = None;
        if let Err(error) = tree::remove(&self.home) {
            tracing::warn!(%error, path = %self.home.display(), "cannot remove a job's directory");
        }
    }
}
