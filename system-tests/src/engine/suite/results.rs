//! Collects the results of finished scenarios, and rewrites the report as each one finishes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::engine::TestContext;
use crate::report::{self, RunEvents, RunRecord, ScenarioRecord};

#[derive(Debug)]
pub(super) struct Results {
    pub(super) record: RunRecord,
    events: RunEvents,
    /// For each scenario in `record`, its index in the requested order. Parallel scenarios can finish out of
    /// order.
    positions: Vec<usize>,
    /// The directory of the report, or `None` while no report is needed.
    pub(super) report: Option<PathBuf>,
    /// The directory of the report if a scenario fails and `report` is not set.
    pub(super) failure_report: Option<PathBuf>,
}

impl Results {
    pub(super) fn new(record: RunRecord, report: Option<PathBuf>) -> Self {
        Self { record, events: RunEvents::default(), positions: Vec::new(), report, failure_report: None }
    }

    /// The next unused index in the run's scenario order.
    pub(super) fn next_position(&self) -> usize {
        self.positions.last().map_or(0, |last| last + 1)
    }

    pub(super) fn enable_report(&mut self) {
        self.report = self.report.take().or(self.failure_report.take());
    }

    /// Records a scenario's result and updates the report immediately, so that the result is not lost if a later
    /// scenario hangs or crashes.
    pub(super) fn add(
        &mut self,
        position: usize,
        scenario: ScenarioRecord,
        context: &TestContext,
    ) -> anyhow::Result<()> {
        let logs = format!("logs/{}-{}", scenario.name, scenario.target.replace(' ', "-"));
        let index = self.positions.partition_point(|other| *other < position);
        let recorder = &context.recorder;
        self.events.add(
            &scenario,
            recorder.events(),
            recorder.applications().snapshot(),
            recorder.ballasts(),
        );
        self.positions.insert(index, position);
        self.record.scenarios.insert(index, scenario);

        let Some(directory) = &self.report else { return Ok(()) };
        self.write(directory)?;
        copy_logs(&context.folder, &recorder.last_metrics(), &directory.join(logs))
    }

    pub(super) fn write(&self, directory: &Path) -> anyhow::Result<()> {
        report::write_with_events(directory, &self.record, &self.events)
    }
}

/// Copies the logs of nodes and applications out of the run's directory, and adds each node's last metrics.
fn copy_logs(folder: &Path, metrics: &BTreeMap<i32, String>, destination: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(destination).with_context(|| format!("creating {}", destination.display()))?;
    for node in fs::read_dir(folder).with_context(|| format!("listing {}", folder.display()))?.flatten() {
        let logs = ["server.log", "output.log"].map(|name| node.path().join(name));
        if let Some(log) = logs.into_iter().find(|log| log.exists()) {
            let copy = destination.join(format!("{}.log", node.file_name().display()));
            fs::copy(&log, &copy).with_context(|| format!("writing {}", copy.display()))?;
        }
    }
    for (node, metrics) in metrics {
        let file = destination.join(format!("node-{node}.metrics"));
        fs::write(&file, metrics).with_context(|| format!("writing {}", file.display()))?;
    }
    Ok(())
}
