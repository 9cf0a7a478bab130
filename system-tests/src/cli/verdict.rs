//! Formats the table of scenario results that is printed at the end of a run.

use std::fmt::Write as _;

use crate::report::{RunRecord, ScenarioRecord, TestOutcome, terminal_text};

/// Formats the result table's header line, with a column for each broker implementation in `targets`.
pub(super) fn heading<'a>(targets: impl IntoIterator<Item = &'a str>) -> String {
    let mut text = format!("{:26}", "scenario");
    for target in targets {
        let _ = write!(text, "{target:22}");
    }
    text
}

/// Formats a scenario's row of the result table, for a run that tests only one broker implementation.
pub(super) fn row(label: &str, scenario: &ScenarioRecord) -> String {
    format!("{label:25} {}", cell(scenario))
}

/// Formats the result table, with a row for each scenario and a column for each broker implementation.
pub(super) fn table(run: &RunRecord) -> String {
    let mut text = heading(run.targets());
    for name in run.names() {
        let _ = write!(text, "\n{name:25} ");
        for target in run.targets() {
            let result = run.find(name, target).map(|(_, scenario)| cell(scenario));
            let _ = write!(text, "{:22}", result.unwrap_or_default());
        }
    }
    text
}

/// The text below the table: the reasons for failures and skips, and the seed.
pub(super) fn footer(run: &RunRecord) -> String {
    let mut text = String::new();
    for note in notes(run) {
        let _ = write!(text, "\n{note}");
    }
    let _ = write!(text, "\nseed {}", run.seed);
    text
}

/// Returns the notes printed below the result table: why each scenario failed or was skipped, and any tolerated step
/// failures in scenarios that passed.
pub(super) fn notes(run: &RunRecord) -> Vec<String> {
    let notes = run.scenarios.iter().flat_map(|scenario| {
        let reasons = match &scenario.verdict {
            TestOutcome::Failed(reason) | TestOutcome::Skipped(reason) => vec![reason.clone()],
            TestOutcome::Held => {
                let failed = scenario.steps.iter().filter(|step| !step.held);
                failed.map(|step| format!("allowed failure: {}", step.name)).collect()
            }
        };
        reasons.into_iter().map(|reason| note(scenario, &reason))
    });
    notes.collect()
}

/// Formats the reason for a scenario's failure or skip: on one line if it fits, otherwise indented under a
/// heading.
fn note(scenario: &ScenarioRecord, reason: &str) -> String {
    let heading = format!("{} on {}:", scenario.name, scenario.target);
    let line = terminal_text(&format!("{heading} {reason}"), 0);
    if line.contains('\n') { format!("{heading}\n{}", terminal_text(reason, 2)) } else { line }
}

fn cell(scenario: &ScenarioRecord) -> String {
    let verdict = match scenario.verdict {
        TestOutcome::Held => "passed",
        TestOutcome::Failed(_) => "FAILED",
        TestOutcome::Skipped(_) => return "skipped".into(),
    };
    format!("{verdict:6} {:5.1} s", scenario.duration_s)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_failure_takes_a_few_lines_below_its_heading() {
        let failed = |name: &str, reason: String| ScenarioRecord {
            name: name.into(),
            target: "plimsoll".into(),
            verdict: TestOutcome::Failed(reason),
            ..ScenarioRecord::default()
        };
        let scenarios = vec![failed("short", "timed out".into()), failed("long", "replica ".repeat(500))];

        let notes = notes(&RunRecord { scenarios, ..RunRecord::default() });

        assert_eq!(notes[0], "short on plimsoll: timed out");
        assert!(notes[1].starts_with("long on plimsoll:\n  replica replica"), "{}", notes[1]);
        assert_eq!(notes[1].lines().count(), 4);
    }
}
