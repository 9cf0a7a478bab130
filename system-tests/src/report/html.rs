//! The report for people: one file that needs no network.

use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::plot;
use super::record::{RunRecord, ScenarioRecord, TestOutcome};

const STYLE: &str = include_str!("report.css");

/// A page with everything in it that it needs.
pub(crate) fn document(title: &str, body: &Markup) -> String {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) }
                style { (PreEscaped(STYLE)) }
            }
            body { (body) }
        }
    }
    .into_string()
}

/// The whole report.
#[must_use]
pub(super) fn page(run: &RunRecord) -> String {
    let body = html! {
        h1 { "Plimsoll system tests" }
        p { (verdict(run)) " Seed " code { (run.seed) } "." }
        (table(run))
        @for (index, scenario) in run.scenarios.iter().enumerate() {
            (section(index, scenario))
        }
    };
    document("Plimsoll system tests", &body)
}

fn verdict(run: &RunRecord) -> String {
    let held = run.scenarios.iter().filter(|scenario| scenario.verdict == TestOutcome::Held).count();
    format!("{held} of {} runs passed.", run.scenarios.len())
}

/// A row for each scenario, a column for each target.
fn table(run: &RunRecord) -> Markup {
    html! {
        table {
            tr { th { "scenario" } @for target in run.targets() { th { (target) } } }
            @for name in run.names() {
                tr {
                    td { (name) }
                    @for target in run.targets() {
                        td { @if let Some((index, scenario)) = run.find(name, target) {
                            a href=(format!("#run-{index}")) { (badge(scenario)) }
                        } }
                    }
                }
            }
        }
    }
}

fn badge(scenario: &ScenarioRecord) -> Markup {
    html! {
        @match scenario.verdict {
            TestOutcome::Held => span.held { "✓ passed" },
            TestOutcome::Failed(_) => span.broken { "✗ failed" },
            TestOutcome::Skipped(_) => span.quiet { "– skipped" },
        }
        " " span.quiet { (format!("{:.0} s", scenario.duration_s)) }
    }
}

fn clocks(scenario: &ScenarioRecord) -> String {
    let clocks: Vec<_> = scenario
        .clocks
        .iter()
        .map(|(node, ahead_s)| format!("node {node} {:+.1} ms", ahead_s * 1e3))
        .collect();
    format!("Clocks, compared with the runner's: {}.", clocks.join(", "))
}

fn section(index: usize, scenario: &ScenarioRecord) -> Markup {
    html! {
        section id=(format!("run-{index}")) {
            h2 { (scenario.name) " " small { (scenario.target) " " (badge(scenario)) } }
            p { (scenario.shows) }
            @match &scenario.verdict {
                TestOutcome::Held => {}
                TestOutcome::Failed(reason) => pre.broken { (reason) },
                TestOutcome::Skipped(reason) => p.quiet { "Not played: " (reason) "." },
            }
            @if !scenario.clocks.is_empty() { p.quiet { (clocks(scenario)) } }
            (plot::plots(scenario))
            details open[scenario.verdict.failure().is_some()] {
                summary { (scenario.steps.len()) " steps" }
                ol {
                    @for step in &scenario.steps {
                        li.(if step.held { "held" } else { "broken" }) {
                            span { (step.name) } " " span.quiet { (format!("{:.1} s, took {:.1} s", step.from_s, step.to_s - step.from_s)) }
                        }
                    }
                }
            }
        }
    }
}
