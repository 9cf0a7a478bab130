//! The progress of a run of many scenarios: one bar for the run, and the current step of each running one.

use std::collections::VecDeque;
use std::io::IsTerminal as _;
use std::sync::Arc;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget};
use parking_lot::Mutex;

use super::{Kind, View, style};

/// How many of a scenario's most recent output lines are kept for printing if it fails.
const LINES_KEPT: usize = 40;
const TICK: Duration = Duration::from_millis(200);

/// Shows a run's progress. The bars are drawn only where standard error is a terminal.
#[derive(Debug)]
pub(crate) struct Overview {
    bars: MultiProgress,
    total: ProgressBar,
    /// Whether steps are printed as they end, and not only after a failure.
    is_verbose: bool,
}

impl Overview {
    pub(crate) fn new(scenarios: usize, is_verbose: bool) -> Self {
        let is_terminal = std::io::stderr().is_terminal();
        let target = if is_terminal { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
        let bars = MultiProgress::with_draw_target(target);
        let total = ProgressBar::new(scenarios as u64);
        let total = bars.add(total.with_style(style("{bar:25} {pos} of {len} scenarios, {elapsed}")));
        total.enable_steady_tick(TICK);
        Self { bars, total, is_verbose }
    }

    /// Adds a progress row for a scenario that is starting, and returns the row's view.
    pub(crate) fn begin(&self, name: &str) -> View {
        let bar = ProgressBar::new_spinner().with_style(style("{spinner} {prefix:25} {wide_msg}"));
        let bar = self.bars.insert_before(&self.total, bar.with_prefix(name.to_owned()));
        bar.enable_steady_tick(TICK);
        let lines = (!self.is_verbose).then(Mutex::default);
        View(Arc::new(Kind::Row(Row { name: name.to_owned(), bars: self.bars.clone(), bar, lines })))
    }

    /// Advances the overall progress bar when a scenario ends, and calls `print` while the bars are hidden.
    /// Concurrent calls to `print` are serialized.
    pub(crate) fn end(&self, print: impl FnOnce()) {
        self.total.inc(1);
        self.bars.suspend(print);
    }
}

impl Drop for Overview {
    fn drop(&mut self) {
        self.total.finish_and_clear();
    }
}

/// One running scenario's row in the progress display.
#[derive(Debug)]
pub(super) struct Row {
    name: String,
    bars: MultiProgress,
    pub(super) bar: ProgressBar,
    /// The scenario's most recent output lines, to print on failure. `None` in verbose mode, which prints them
    /// immediately.
    lines: Option<Mutex<VecDeque<String>>>,
}

impl Row {
    pub(super) fn say(&self, line: &str) {
        let Some(lines) = &self.lines else {
            let line = line.strip_prefix(&format!("{}:", self.name)).unwrap_or(line);
            return self.bars.suspend(|| eprintln!("{}: {}", self.name, line.trim_start()));
        };
        let mut lines = lines.lock();
        if lines.len() == LINES_KEPT {
            lines.pop_front();
        }
        lines.push_back(line.to_owned());
    }

    pub(super) fn clear(&self) {
        self.bar.finish_and_clear();
        self.bars.remove(&self.bar);
    }

    pub(super) fn take_lines(&self) -> Vec<String> {
        self.lines.as_ref().map(|lines| lines.lock().drain(..).collect()).unwrap_or_default()
    }
}
