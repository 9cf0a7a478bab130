//! The output of `system-tests run` while scenarios run.

use super::verdict;
use crate::cluster::target::ClusterSpec;
use crate::engine::Observer;
use crate::report::view::{Overview, View};
use crate::report::{RunRecord, ScenarioRecord};

/// Prints a line for each scenario as it ends, and its steps if it failed.
pub(super) struct Progress {
    overview: Overview,
    /// Whether only one broker implementation is tested. If so, the progress lines double as the result table;
    /// otherwise the table is printed at the end.
    has_one_target: bool,
}

impl Progress {
    pub(super) fn start(specs: &[ClusterSpec], jobs: usize, is_verbose: bool) -> Self {
        if let [spec] = specs {
            println!("{}", verdict::heading([spec.name().as_str()]));
        }
        Self { overview: Overview::new(jobs, is_verbose), has_one_target: specs.len() == 1 }
    }

    /// Removes the progress bars, and completes the result table.
    pub(super) fn finish(self, record: &RunRecord) {
        drop(self.overview);
        if !self.has_one_target {
            println!("\n{}", verdict::table(record));
        }
    }

    fn label(&self, name: &str, target: &str) -> String {
        if self.has_one_target { name.to_owned() } else { format!("{name} on {target}") }
    }
}

impl Observer for Progress {
    fn begin(&self, name: &str, spec: &ClusterSpec) -> View {
        self.overview.begin(&self.label(name, &spec.name()))
    }

    fn end(&self, view: &View, scenario: &ScenarioRecord) {
        let row = verdict::row(&self.label(&scenario.name, &scenario.target), scenario);
        self.overview.end(|| {
            if self.has_one_target {
                println!("{row}");
            } else {
                eprintln!("{row}");
            }
            if scenario.verdict.failure().is_some() {
                view.take_held_lines().iter().for_each(|line| eprintln!("  {line}"));
            }
        });
    }
}
