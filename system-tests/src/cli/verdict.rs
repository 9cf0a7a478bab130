//! The table at the end of a run.

use std::fmt::Write as _;

use crate::report::{RunRecord, ScenarioRecord, TestOutcome};

/// A row for each scenario with a column for each target, then the reasons for failures and skips.
pub(super) fn table(run: &RunRecord) -> String {
    let mut text = format!("{:26}", "scenario");
    for target in run.targets() {
        let _ = write!(text, "{target:22}");
    }
    for name in run.names() {
        let _ = write!(text, "\n{name:26}");
        for target in run.targets() {
            let played = run.find(name, target).map(|(_, scenario)| cell(scenario));
            let _ = write!(text, "{:22}", played.unwrap_or_default());
        }
    }
    text.push('\n');
    for scenario in &run.scenarios {
        let (TestOutcome::Failed(reason) | TestOutcome::Skipped(reason)) = &scenario.verdict else {
            continue;
        };
        let reason = reason.lines().next().unwrap_or_default();
        let _ = write!(text, "\n{} on {}: {reason}", scenario.name, scenario.target);
    }
    let _ = write!(text, "\nseed {}", run.seed);
    text
}

fn cell(scenario: &ScenarioRecord) -> String {
    let verdict = match scenario.verdict {
        TestOutcome::Held => "passed",
        TestOutcome::Failed(_) => "FAILED",
        TestOutcome::Skipped(_) => return "skipped".into(),
    };
    format!("{verdict:6} {:5.1} s", scenario.duration_s)
}
