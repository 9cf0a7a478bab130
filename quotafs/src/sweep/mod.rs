//! Runs a workload many times, injecting a fault at a different filesystem call each time, and checks the disk after
//! each run. A call together with the fault to inject at it is a *fault point*.
//!
//! ```
//! use quotafs::sweep::{Step, Sweep};
//!
//! let workload = Step::function(|disk| {
//!     std::fs::write(disk.path().join("new"), "settings")?;
//!     std::fs::rename(disk.path().join("new"), disk.path().join("conf"))?;
//!     Ok(disk.print("saved")?)
//! });
//! let check = Step::function(|disk| match std::fs::read(disk.path().join("conf")) {
//!     Ok(content) if content != b"settings" => Err("conf is damaged".into()),
//!     _ => Ok(()),
//! });
//! let saved = tempfile::tempdir()?;
//! let report = Sweep::new(workload, check).save_to(saved.path()).run()?;
//! assert_eq!(report.failures[0].cause, "/conf: renamed before its data was synced");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod cause;
mod child;
mod explore;
mod failures;
mod injector;
mod input;
mod job;
mod junit;
mod output;
mod point;
mod reaper;
mod reaper_process;
mod recording;
mod report;
mod runner;
mod save;
mod states;
mod step;
mod tears;
mod tree;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use std::{fmt, io};

pub use point::{Fault, Point, PointError};
pub use report::{Failure, Outcome, PointResult, Report};
pub use step::{Context, Step, StepResult};

use crate::durability::Model;
use crate::quota::{Limits, LimitsError};

/// The default limit on the crash states checked per power loss. See [`Sweep::states`].
const DEFAULT_STATES: usize = 200;

/// An error that prevents a sweep from producing a report.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The setup failed.
    #[error("the setup {exit}\n{output}")]
    Setup {
        /// How the step ended, such as its exit status.
        exit: String,
        /// The last part of the setup's output.
        output: String,
    },
    /// The workload failed even though no fault was injected.
    #[error("without any fault, the workload {exit}\n{output}")]
    Workload {
        /// How the step ended, such as its exit status.
        exit: String,
        /// The last part of the workload's standard error.
        output: String,
    },
    /// The check failed even though no fault was injected.
    #[error("without any fault, the check {exit}\n{output}")]
    Check {
        /// How the step ended, such as its exit status.
        exit: String,
        /// The last part of the check's output.
        output: String,
    },
    /// The workload made no filesystem calls on the mount under test.
    #[error("the workload did not use the disk: its files belong in its working directory, $QUOTAFS_DIR")]
    NoCalls,
    /// The workload makes no call into which the selected faults, or the fault to replay, can be injected.
    #[error("the workload makes no call that can have the chosen fault")]
    NoPoints,
    /// The sweep was stopped before the initial fault-free run completed.
    #[error("interrupted")]
    Interrupted,
    /// The quota is invalid.
    #[error(transparent)]
    Limits(#[from] LimitsError),
    /// The disk cannot be mounted.
    #[error("cannot mount: {0}")]
    Mount(io::Error),
    /// A system call failed.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::Interrupted { Self::Interrupted } else { Self::Io(error) }
    }
}

/// The progress of a running sweep.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Progress {
    /// The number of fault points (a fault injected at one call) tested so far.
    pub done: usize,
    /// The number of tested fault points that have failed.
    pub failed: usize,
    /// The total number of fault points to test.
    pub total: usize,
}

/// Configures a sweep, which runs a workload many times and injects a fault at a different filesystem call each time.
/// See `docs/quotafs/sweep.md` for details.
#[derive(Clone)]
#[must_use]
pub struct Sweep {
    setup: Option<Step>,
    workload: Step,
    check: Step,
    input: Option<PathBuf>,
    faults: Vec<Fault>,
    model: Model,
    limits: Limits,
    jobs: usize,
    timeout: Option<Duration>,
    sample: Option<usize>,
    seed: u64,
    states: usize,
    interrupts_recovery: bool,
    replay: Option<Point>,
    save_to: Option<PathBuf>,
    stop: Arc<AtomicBool>,
    progress: Option<Arc<dyn Fn(Progress) + Send + Sync>>,
    /// The program name to use for `quotafs` when printing the command that replays a failure.
    pub(crate) program: String,
}

impl Sweep {
    /// Creates a sweep that injects every kind of fault except [`Fault::Close`]. `check` runs after each run of
    /// `workload`, and should fail if the data on the disk violates the workload's guarantees.
    pub fn new(workload: Step, check: Step) -> Self {
        Self {
            setup: None,
            workload,
            check,
            input: None,
            faults: Fault::ALL.iter().copied().filter(|fault| *fault != Fault::Close).collect(),
            model: Model::default(),
            limits: Limits::default(),
            jobs: std::thread::available_parallelism().map_or(1, usize::from),
            timeout: None,
            sample: None,
            seed: 0,
            states: DEFAULT_STATES,
            interrupts_recovery: false,
            replay: None,
            save_to: None,
            stop: Arc::default(),
            progress: None,
            program: "quotafs".to_owned(),
        }
    }

    /// Sets the step that creates the disk's initial, durable contents. It runs once per parallel job.
    pub fn setup(self, setup: Step) -> Self {
        Self { setup: Some(setup), ..self }
    }

    /// The file that a workload command gets as its standard input. A pipe is read once, and kept for all runs.
    pub fn input(self, file: impl Into<PathBuf>) -> Self {
        Self { input: Some(file.into()), ..self }
    }

    /// Inject only these kinds of fault.
    pub fn faults(self, faults: impl IntoIterator<Item = Fault>) -> Self {
        Self { faults: faults.into_iter().collect(), ..self }
    }

    /// Sets the durability model, which determines the changes that a power loss can discard.
    pub fn model(self, model: Model) -> Self {
        Self { model, ..self }
    }

    /// The size of the disk.
    pub fn quota(self, bytes: u64) -> Self {
        Self { limits: Limits { bytes: Some(bytes), ..self.limits }, ..self }
    }

    /// Sets the number of fault points to run in parallel; by default, the number of CPUs.
    pub fn jobs(self, jobs: usize) -> Self {
        Self { jobs, ..self }
    }

    /// Sets the timeout of each command; by default, 20 times the duration of the fault-free run and at least 30
    /// seconds.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Runs only a random sample of this many fault points.
    pub fn sample(self, points: usize) -> Self {
        Self { sample: Some(points), ..self }
    }

    /// Sets the random seed for sampling fault points and for choosing which unsynced changes a power loss
    /// discards.
    pub fn seed(self, seed: u64) -> Self {
        Self { seed, ..self }
    }

    /// Sets the maximum number of possible disk states to check for each power loss. The default is 200. A larger
    /// number also has every block of every unsynced write lost alone and kept alone.
    pub fn states(self, states: usize) -> Self {
        Self { states, ..self }
    }

    /// Also tests crashes during recovery: after each power loss, injects a second one at every change that the
    /// check makes, then runs the check again.
    pub fn interrupt_recovery(self) -> Self {
        Self { interrupts_recovery: true, ..self }
    }

    /// Runs only this fault point, to reproduce a failure.
    pub fn replay(self, point: Point) -> Self {
        Self { replay: Some(point), ..self }
    }

    /// The directory in which failures are saved; by default, a new temporary one that is kept.
    pub fn save_to(self, directory: impl Into<PathBuf>) -> Self {
        Self { save_to: Some(directory.into()), ..self }
    }

    /// Stops the sweep early when `flag` is set. The report covers the fault points completed so far.
    pub fn stop_on(self, flag: Arc<AtomicBool>) -> Self {
        Self { stop: flag, ..self }
    }

    /// Sets a progress callback, which is called at the start and after each fault point.
    pub fn on_progress(self, progress: impl Fn(Progress) + Send + Sync + 'static) -> Self {
        Self { progress: Some(Arc::new(progress)), ..self }
    }

    /// Runs the sweep. Failed checks are listed in the report rather than returned as an error.
    pub fn run(&self) -> Result<Report, Error> {
        self.limits.check()?;
        if let Some(directory) = &self.save_to {
            std::fs::create_dir_all(directory).map_err(|error| named(directory, &error))?;
        }
        runner::run(self)
    }
}

/// Adds the path to an error's message.
fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}

impl fmt::Debug for Sweep {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Sweep").field("workload", &self.workload).finish_non_exhaustive()
    }
}
