//! Progress output: bars in a terminal, plain lines elsewhere.

mod overview;

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::sync::Arc;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use parking_lot::Mutex;

pub(crate) use overview::Overview;
use overview::Row;

/// Shows progress; cheap to clone.
#[derive(Clone, Debug)]
pub struct View(Arc<Kind>);

#[derive(Debug)]
enum Kind {
    Bars { all: MultiProgress, step: ProgressBar, disks: Mutex<BTreeMap<String, ProgressBar>> },
    Lines,
    Row(Row),
    Silent,
}

impl View {
    /// Creates a view that shows progress bars if standard error is a terminal, and plain lines otherwise.
    #[must_use]
    pub fn new() -> Self {
        if !std::io::stderr().is_terminal() {
            return Self(Arc::new(Kind::Lines));
        }
        let all = MultiProgress::new();
        let step =
            all.add(ProgressBar::new_spinner().with_style(style("{spinner} {prefix} {msg} {elapsed}")));
        step.enable_steady_tick(Duration::from_millis(100));
        Self(Arc::new(Kind::Bars { all, step, disks: Mutex::default() }))
    }

    /// Creates a view that prints plain lines, even in a terminal.
    pub(crate) fn lines() -> Self {
        Self(Arc::new(Kind::Lines))
    }

    /// Shows nothing, for tests.
    #[must_use]
    pub fn silent() -> Self {
        Self(Arc::new(Kind::Silent))
    }

    /// Prints a line that stays on the screen.
    pub fn say(&self, line: &str) {
        match &*self.0 {
            Kind::Bars { all, .. } => all.suspend(|| eprintln!("{line}")),
            Kind::Lines => eprintln!("{line}"),
            Kind::Row(row) => row.say(line),
            Kind::Silent => {}
        }
    }

    /// Removes and returns the scenario's buffered output lines. When several scenarios run, each one's output is
    /// buffered and printed only if it fails.
    pub(crate) fn take_held_lines(&self) -> Vec<String> {
        if let Kind::Row(row) = &*self.0 { row.take_lines() } else { Vec::new() }
    }

    /// Removes the progress bars.
    pub fn clear(&self) {
        match &*self.0 {
            Kind::Bars { all, step, disks } => {
                step.set_message("");
                disks.lock().clear();
                // Ignore the error, because clearing fails only if the terminal is gone.
                let _ = all.clear();
            }
            Kind::Row(row) => row.clear(),
            Kind::Lines | Kind::Silent => {}
        }
    }

    pub(crate) fn step_begins(&self, name: &str) {
        if let Kind::Bars { step, .. } | Kind::Row(Row { bar: step, .. }) = &*self.0 {
            step.set_message(name.to_owned());
            step.reset_elapsed();
        }
    }

    pub(crate) fn step_ends(&self, name: &str, took_s: f64, held: bool) {
        let mark = if held { "✓" } else { "✗" };
        self.say(&format!("  {mark} {name} ({took_s:.1} s)"));
    }

    /// Shows the state that the broker reports for a disk.
    pub(crate) fn state(&self, name: &str, state: &str) {
        let Kind::Bars { disks, .. } = &*self.0 else { return };
        if let Some(bar) = disks.lock().get(name) {
            bar.set_message(state.to_owned());
        }
    }

    /// Shows how many records a second are acknowledged.
    pub(crate) fn rate(&self, records_per_second: u64) {
        if let Kind::Bars { step, .. } = &*self.0 {
            step.set_prefix(format!("{records_per_second:>6} records/s"));
        }
    }

    pub(crate) fn disk(&self, name: &str, used_bytes: u64, size_bytes: u64) {
        let Kind::Bars { all, disks, .. } = &*self.0 else { return };
        let mut disks = disks.lock();
        let bar = disks.entry(name.to_owned()).or_insert_with(|| {
            let bar = ProgressBar::new(size_bytes)
                .with_style(style("  {prefix:18} {bar:40} {bytes:>10} of {total_bytes} {msg}"));
            all.add(bar.with_prefix(name.to_owned()))
        });
        bar.set_length(size_bytes);
        bar.set_position(used_bytes);
    }
}

impl Default for View {
    fn default() -> Self {
        Self::new()
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}
