//! `quotafs trace`.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use signal_hook::consts::{SIGINT, SIGTERM};

use super::run::{Run, RunOptions};
use super::{Failure, Target, fault, warn};
use crate::control::{ClientError, InternalRequest};
use crate::fault::Operation;
use crate::trace::Traced;

/// How long each request for traced operations waits if there are none yet.
const WAIT_MS: u64 = 50;

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("subject").args(["mountpoint", "command"]).required(true))]
pub(super) struct Trace {
    /// The mount point, or a path in it, to trace until interrupted
    #[arg(conflicts_with_all = ["over", "quota", "inodes", "reserve", "faults", "seed", "power_loss", "model"])]
    mountpoint: Option<PathBuf>,
    /// Only these operations or groups of them, such as changes,sync [default: all]
    #[arg(long, value_delimiter = ',', value_parser = Operation::named)]
    on: Vec<Vec<Operation>>,
    /// Write the trace to this file [default: standard output]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten, next_help_heading = "With a command")]
    options: RunOptions,
    /// A command to trace, which runs as with `quotafs run`
    #[arg(last = true)]
    command: Vec<OsString>,
}

/// Prints traced operations, one per line.
pub(super) struct Printer {
    output: Box<dyn Write + Send>,
    operations: Vec<Operation>,
    json: bool,
    last: u64,
}

impl Trace {
    pub(super) fn run(self, control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
        let output: Box<dyn Write + Send> = match &self.output {
            Some(path) => Box::new(
                File::create(path)
                    .map_err(|error| Failure::Usage(format!("cannot write {}: {error}", path.display())))?,
            ),
            None => Box::new(io::stdout()),
        };
        let printer = Printer { output, operations: self.on.concat(), json, last: 0 };
        match &self.mountpoint {
            Some(path) => follow(Target::of(path, control.as_deref())?, printer),
            None => Run { options: self.options, command: self.command }.run(control, Some(printer)),
        }
    }
}

/// Print until a signal comes, the mount is gone, or nobody reads the output.
fn follow(mut target: Target, mut printer: Printer) -> Result<(), Failure> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, stop.clone())?;
    }
    let mut operations: Vec<Traced> = target.client.send(&InternalRequest::Trace { wait_ms: 0 })?;
    warn(format!("tracing {}", target.found.mountpoint.display()));
    let mut is_last = false;
    loop {
        if !printer.print(&operations)? || is_last || !fault::stdout_has_reader()? {
            return Ok(());
        }
        is_last = stop.load(Ordering::Relaxed);
        operations = match target.client.send(&InternalRequest::Trace { wait_ms: WAIT_MS }) {
            Err(ClientError::Gone { .. }) => return Ok(()),
            operations => operations?,
        };
    }
}

impl Printer {
    /// Print the operations that `read` returns while `work` runs.
    pub(super) fn print_during<T>(
        mut self,
        read: impl Fn(Duration) -> Vec<Traced> + Send,
        work: impl FnOnce() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let is_done = &AtomicBool::new(false);
        std::thread::scope(|scope| {
            let printing = scope.spawn(move || {
                while !is_done.load(Ordering::Acquire) && self.print(&read(Duration::from_millis(WAIT_MS)))? {
                }
                self.print(&read(Duration::ZERO))
            });
            let result = work();
            is_done.store(true, Ordering::Release);
            printing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            result
        })
    }

    /// Prints `operations`. Returns whether the output still has a reader.
    fn print(&mut self, operations: &[Traced]) -> io::Result<bool> {
        let mut text = String::new();
        for traced in operations {
            let missed = traced.number.saturating_sub(std::mem::replace(&mut self.last, traced.number) + 1);
            if missed > 0 {
                warn(format!("{missed} operations were dropped because they were not read fast enough"));
            }
            if self.operations.is_empty() || self.operations.contains(&traced.operation) {
                text += &if self.json { serde_json::to_string(traced)? } else { traced.to_string() };
                text.push('\n');
            }
        }
        match self.output.write_all(text.as_bytes()).and_then(|()| self.output.flush()) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
            written => written.map(|()| true),
        }
    }
}
