//! JUnit's XML, which CI systems read.

use maud::{PreEscaped, html};

use super::record::{RunRecord, TestOutcome};

/// Renders a run as a JUnit XML document.
#[must_use]
pub(super) fn document(run: &RunRecord) -> String {
    let failures = run.scenarios.iter().filter(|scenario| scenario.verdict.failure().is_some()).count();
    let skipped =
        run.scenarios.iter().filter(|scenario| matches!(scenario.verdict, TestOutcome::Skipped(_))).count();
    let seconds = |seconds: f64| format!("{seconds:.3}");
    html! {
        (PreEscaped("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"))
        testsuites {
            testsuite name="system-tests" tests=(run.scenarios.len()) failures=(failures) skipped=(skipped) {
                @for scenario in &run.scenarios {
                    testcase classname=(as_xml_text(&scenario.target)) name=(as_xml_text(&scenario.name)) time=(seconds(scenario.duration_s)) {
                        @match &scenario.verdict {
                            TestOutcome::Held => {}
                            TestOutcome::Failed(reason) => {
                                @let reason = as_xml_text(reason);
                                failure message=(reason.lines().next().unwrap_or_default()) { (reason) }
                            }
                            TestOutcome::Skipped(reason) => { skipped message=(as_xml_text(reason)) {} }
                        }
                    }
                }
            }
        }
    }
    .into_string()
}

/// Removes terminal escapes, and replaces the other characters that XML 1.0 cannot represent.
fn as_xml_text(text: &str) -> String {
    let is_invalid = |found: char| {
        found.is_control() && !matches!(found, '\n' | '\t') || matches!(found, '\u{fffe}' | '\u{ffff}')
    };
    anstream::adapter::strip_str(text).to_string().replace(is_invalid, "\u{fffd}")
}
