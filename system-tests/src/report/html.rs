//! The HTML report: one file that needs no network.

use std::time::{Duration, UNIX_EPOCH};

use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::events::RunEvents;
use super::excerpt::shorten;
use super::record::{RunRecord, ScenarioRecord, TestOutcome};
use super::timeline::timeline;

const STYLE: &str = include_str!("report.css");
const TITLE: &str = "Plimsoll system tests";
/// The width, in characters, at which failure messages are wrapped.
const FAILURE_COLUMNS: usize = 125;
/// The start of the year 10000, in Unix milliseconds. The report omits start times from this point on, because RFC
/// 3339 cannot represent them.
const TIME_LIMIT_MS: u64 = 253_402_300_800_000;

/// A self-contained HTML page.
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

/// The whole report: the failures, the table of results, and the other scenarios.
#[must_use]
pub(super) fn page(run: &RunRecord, events: &RunEvents) -> String {
    let (failed, others): (Vec<_>, Vec<_>) =
        run.scenarios.iter().enumerate().partition(|(_, scenario)| scenario.verdict.failure().is_some());
    let body = html! {
        header {
            h1 { (TITLE) }
            p { (counts(run)) }
            p.quiet { (start_time(run)) "seed " code { (run.seed) } }
        }
        @if !failed.is_empty() {
            h2 { "Failures" " " a.quiet href="#results" { "all results" } }
            @if failed.len() > 1 { (failure_table(run, &failed)) }
            @for (index, scenario) in &failed { (section(*index, scenario, events)) }
        }
        h2 #results { "Results" }
        (results(run))
        @for (index, scenario) in &others { (section(*index, scenario, events)) }
    };
    let title = if failed.is_empty() { TITLE.into() } else { format!("{} failed: {TITLE}", failed.len()) };
    document(&title, &body)
}

fn counts(run: &RunRecord) -> Markup {
    let failed = run.scenarios.iter().filter(|scenario| scenario.verdict.failure().is_some()).count();
    let passed = run.scenarios.iter().filter(|scenario| scenario.verdict == TestOutcome::Held).count();
    let skipped = run.scenarios.len() - failed - passed;
    html! {
        @if failed > 0 { b.broken { (failed) " failed" } ", " }
        b.held[passed > 0] { (passed) " passed" }
        @if skipped > 0 { ", " (skipped) " skipped" }
    }
}

fn start_time(run: &RunRecord) -> Markup {
    html! {
        @if (1..TIME_LIMIT_MS).contains(&run.started_at_ms) {
            @let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(run.started_at_ms));
            "started " (time.to_string().replace('T', " ").replace('Z', " UTC")) ", "
        }
    }
}

/// Renders a table of the failed scenarios, with each scenario's result on every broker implementation.
fn failure_table(run: &RunRecord, failed: &[(usize, &ScenarioRecord)]) -> Markup {
    let targets = run.targets();
    html! {
        table.failures {
            tr { th { "scenario" } @for target in &targets { th { (target) } } th { "failure" } }
            @for (index, scenario) in failed {
                @let reason = shorten(scenario.verdict.failure().unwrap_or_default(), FAILURE_COLUMNS);
                tr {
                    td { a href=(format!("#run-{index}")) { (scenario.name) } }
                    @for target in &targets {
                        @let own = (*target == scenario.target).then_some((*index, *scenario));
                        td { (link(own.or_else(|| run.find(&scenario.name, target)))) }
                    }
                    td.reason { (reason.first().map(|rows| rows.concat()).unwrap_or_default()) }
                }
            }
        }
    }
}

/// Renders the results table, with a row per scenario and a column per broker implementation.
fn results(run: &RunRecord) -> Markup {
    let targets = run.targets();
    html! {
        table.results {
            tr { th { "scenario" } @for target in &targets { th { (target) } } th { "shows" } }
            @for name in run.names() {
                @let first = run.scenarios.iter().find(|scenario| scenario.name == name);
                tr {
                    td { (name) }
                    @for target in &targets { td { (link(run.find(name, target))) } }
                    td.reason { @if let Some(first) = first { (first.shows) } }
                }
            }
        }
    }
}

fn link(result: Option<(usize, &ScenarioRecord)>) -> Markup {
    html! {
        @if let Some((index, scenario)) = result { a href=(format!("#run-{index}")) { (badge(scenario)) } }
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

fn section(index: usize, scenario: &ScenarioRecord, events: &RunEvents) -> Markup {
    let events = events.of(scenario);
    html! {
        section id=(format!("run-{index}")) {
            h3 { (scenario.name) " " small { "on " (scenario.target) " " (badge(scenario)) } }
            p { (scenario.shows) }
            @if let Some(reason) = scenario.verdict.failure() { (failure(scenario, reason)) }
            @if let TestOutcome::Skipped(reason) = &scenario.verdict {
                p.quiet { "Skipped: " (reason) "." }
            } @else {
                (timeline(scenario, events))
                @if events.is_none() { p.quiet { "Outages and faults were not recorded in this run; the steps name them." } }
            }
            @if !scenario.clocks.is_empty() { p.quiet { (clocks(scenario)) } }
        }
    }
}

/// Renders an excerpt of a failure message, followed by the full text if it was shortened.
fn failure(scenario: &ScenarioRecord, reason: &str) -> Markup {
    let lines: Vec<_> = shorten(reason, FAILURE_COLUMNS).iter().map(|rows| rows.concat()).collect();
    let excerpt = lines.join("\n");
    html! {
        div.failure {
            @if let Some((number, step)) = scenario.failed_step() {
                b.broken { "Step " (number) " failed at " (format!("{:.1} s", step.to_s)) }
                " " span.quiet { "(the dashed red line)" }
            }
            pre { (excerpt) }
            @if excerpt != reason.trim() { details { summary { "Whole message" } pre { (reason) } } }
        }
    }
}
