//! A run as JUnit XML.

use quotafs::junit::{Suite, Verdict};

use super::record::{RunRecord, TestOutcome};

pub(super) fn document(run: &RunRecord) -> String {
    let mut suite = Suite::new("system-tests");
    for scenario in &run.scenarios {
        let (class, name) = (without_escapes(&scenario.target), without_escapes(&scenario.name));
        let mut add = |verdict: Verdict<'_>| suite.add(&class, &name, Some(scenario.duration_s), verdict);
        match &scenario.verdict {
            TestOutcome::Held => add(Verdict::Passed),
            TestOutcome::Failed(reason) => {
                let details = &without_escapes(reason);
                add(Verdict::Failed { message: details.lines().next().unwrap_or_default(), details });
            }
            TestOutcome::Skipped(reason) => add(Verdict::Skipped(&without_escapes(reason))),
        }
    }
    suite.to_xml(run.scenarios.iter().map(|scenario| scenario.duration_s).sum(), "")
}

/// Removes terminal escape sequences.
fn without_escapes(text: &str) -> String {
    anstream::adapter::strip_str(text).to_string()
}
