//! `quotafs sweep`.

use std::ffi::OsString;
use std::fs::File;
use std::io::Write;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use super::{Failure, namespace, show};
use crate::Size;
use crate::durability::Model;
use crate::sweep::{self, Error, Fault, Point, Step};

const AFTER_HELP: &str = "\
All three commands run in the disk, $QUOTAFS_DIR. The check gets the workload's standard output on its standard
input and in the file $QUOTAFS_OUTPUT; after a power loss, only what was printed before it.

Exit codes: 0 if every point passed, 1 if one failed, 2 if the sweep could not be run, 3 if most points were not
reached, 130 if interrupted.";

#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct Sweep {
    /// A shell command that creates the initial state
    #[arg(long, value_name = "COMMAND")]
    setup: Option<String>,
    /// A shell command that exits with 0 if the disk is as the workload promised
    #[arg(long, value_name = "COMMAND")]
    check: String,
    /// The kinds of fault [default: all but close]
    #[arg(long, value_delimiter = ',', ignore_case = true, value_name = "KINDS")]
    faults: Vec<Fault>,
    /// The durability model
    #[arg(long, ignore_case = true, default_value_t)]
    model: Model,
    /// The size of the disk [default: what the temporary directory has]
    #[arg(long, value_name = "SIZE")]
    quota: Option<Size>,
    /// A file for the workload's standard input
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Points to run at the same time [default: the number of CPUs]
    #[arg(long, short, value_name = "NUMBER")]
    jobs: Option<NonZeroUsize>,
    /// The time limit of each command [default: 20 times the recording, and at least 30s]
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    timeout: Option<Duration>,
    /// Run only this many points, chosen by the seed
    #[arg(long, value_name = "NUMBER")]
    sample: Option<NonZeroUsize>,
    /// The seed for the sample and for partial power losses
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The most crash states to check for one power loss; above 200, every block of a write is tried [default: 200]
    #[arg(long, value_name = "NUMBER")]
    states: Option<NonZeroUsize>,
    /// After each power loss, lose the power again at every change that the check makes, and check once more
    #[arg(long)]
    interrupt_recovery: bool,
    /// Run only this point, such as 12:eio
    #[arg(long, value_name = "POINT")]
    replay: Option<Point>,
    /// The directory in which failures are saved [default: a new temporary one]
    #[arg(long, value_name = "DIRECTORY")]
    save: Option<PathBuf>,
    /// Also write the report as JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// The workload
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
}

impl Sweep {
    pub(super) fn run(mut self, json: bool) -> Result<(), Failure> {
        namespace::prepare_to_mount();
        let unwritable =
            |path: &PathBuf, error| Failure::Usage(format!("cannot write {}: {error}", path.display()));
        let junit =
            self.junit.take().map(|path| File::create(&path).map_err(|error| unwritable(&path, error)));
        let junit = junit.transpose()?;

        let stop = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            signal_hook::flag::register(signal, stop.clone())?;
        }

        let bar = progress_bar();
        let shown = bar.clone();
        let sweep = self.describe().stop_on(stop).on_progress(move |progress| {
            shown.set_length(progress.total as u64);
            shown.set_position(progress.done as u64);
            shown.set_message(format!("{} failed", progress.failed));
        });
        let report = sweep.run();
        bar.finish_and_clear();
        let report = report.map_err(|error| match error {
            Error::Interrupted => Failure::Exit(130),
            error => Failure::Usage(error.to_string().trim_end().to_owned()),
        })?;

        if let Some(mut junit) = junit {
            junit.write_all(report.junit().as_bytes())?;
        }
        show::print(json, &report, ToString::to_string)?;
        match (report.interrupted, report.passed()) {
            (true, _) => Err(Failure::Exit(130)),
            (false, false) if report.is_inconclusive() => Err(Failure::Exit(3)),
            (false, false) => Err(Failure::Found),
            (false, true) => Ok(()),
        }
    }

    fn describe(self) -> sweep::Sweep {
        fn with<T>(
            sweep: sweep::Sweep,
            value: Option<T>,
            set: fn(sweep::Sweep, T) -> sweep::Sweep,
        ) -> sweep::Sweep {
            value.into_iter().fold(sweep, set)
        }

        let mut sweep = sweep::Sweep::new(Step::command(self.command), Step::shell(self.check));
        // Use the executable's full path in replay commands, unless it was started by name through PATH.
        let is_path = std::env::args_os().next().is_some_and(|name| name.as_encoded_bytes().contains(&b'/'));
        if let Some(program) = std::env::current_exe().ok().filter(|_| is_path) {
            sweep.program = program.to_string_lossy().into_owned();
        }

        sweep = with(sweep, self.setup.map(Step::shell), sweep::Sweep::setup);
        sweep = with(sweep, Some(self.faults).filter(|faults| !faults.is_empty()), sweep::Sweep::faults);
        sweep = with(sweep, self.quota.map(|size| size.0), sweep::Sweep::quota);
        sweep = with(sweep, self.input, sweep::Sweep::input);
        sweep = with(sweep, self.jobs.map(usize::from), sweep::Sweep::jobs);
        sweep = with(sweep, self.timeout, sweep::Sweep::timeout);
        sweep = with(sweep, self.sample.map(usize::from), sweep::Sweep::sample);
        sweep = with(sweep, self.states.map(usize::from), sweep::Sweep::states);
        sweep = if self.interrupt_recovery { sweep.interrupt_recovery() } else { sweep };
        sweep = with(sweep, self.replay, sweep::Sweep::replay);
        with(sweep, self.save, sweep::Sweep::save_to).model(self.model).seed(self.seed)
    }
}

/// Creates the sweep's progress bar, which is drawn only on a terminal.
fn progress_bar() -> ProgressBar {
    let style = ProgressStyle::with_template("{wide_bar} {pos}/{len} points, {msg}, {eta} left");
    let bar = ProgressBar::no_length().with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    bar.set_message("recording");
    bar
}
