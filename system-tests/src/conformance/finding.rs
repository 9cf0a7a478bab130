//! Finds and reports differences between Kafka's and Plimsoll's responses, other than those allowlisted as intended
//! or as known bugs.

use std::fmt::Write as _;

use serde_json::Value;

use super::compare::{self, Difference};
use super::listed::List;
use super::script::{Sequence, Step};
use crate::protocol::notation;

/// The number of characters of a request or response that a report shows.
const SHOWN_CHARACTERS: usize = 700;
/// The number of differences that a report shows.
const SHOWN_LINES: usize = 12;

/// A step at which Plimsoll differs from Kafka.
#[derive(Clone, Debug)]
pub(super) struct Finding {
    pub(super) sequence: String,
    pub(super) index: usize,
    pub(super) step: Step,
    /// The key by which findings with the same cause are grouped.
    pub(super) cause: String,
    differences: Vec<Difference>,
    kafka: Value,
    plimsoll: Value,
    /// For a generated sequence, the steps needed to reproduce the difference, each with its index.
    pub(super) needed: Vec<(usize, Step)>,
}

/// The allowlists of differences from Kafka that do not fail a test run.
#[derive(Debug, Default)]
pub(super) struct Lists {
    pub(super) intended: List,
    pub(super) known_faults: List,
}

impl Lists {
    /// Compares both brokers' responses to a sequence. For a generated sequence, stops at the first unexpected
    /// difference or known error code mismatch, because the brokers' states may then diverge.
    pub(super) fn findings(&self, sequence: &Sequence, kafka: &[Value], plimsoll: &[Value]) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (index, (step, (kafka, plimsoll))) in
            sequence.steps.iter().zip(kafka.iter().zip(plimsoll)).enumerate()
        {
            let (differences, has_diverged) = self.unlisted(sequence, index, step, kafka, plimsoll);
            if let Some(first) = differences.first() {
                // The report groups findings that have the same `cause`. For a wrong error code, add the step's line
                // in the test case file to `cause`, because different bugs can produce the same wrong code on
                // different lines.
                let place = if first.is_error() && !sequence.is_generated() { &step.origin } else { "" };
                findings.push(Finding {
                    sequence: sequence.name.clone(),
                    index,
                    step: step.clone(),
                    cause: format!("{} {} {place}", step.kind(), first.cause()),
                    differences,
                    kafka: kafka.clone(),
                    plimsoll: plimsoll.clone(),
                    needed: Vec::new(),
                });
            }

            if sequence.is_generated() && (has_diverged || !findings.is_empty()) {
                break;
            }
        }
        findings
    }

    /// Returns a step's unexpected differences, and whether it has a known error code mismatch. Such a mismatch
    /// also excuses the other response fields, which depend on the error.
    fn unlisted(
        &self,
        sequence: &Sequence,
        index: usize,
        step: &Step,
        kafka: &Value,
        plimsoll: &Value,
    ) -> (Vec<Difference>, bool) {
        let mut has_listed_error = false;
        let earlier = sequence.steps.get(..index).unwrap_or_default();
        let mut differences = compare::differences(kafka, plimsoll);
        differences.retain(|difference| {
            let signature = format!("{}: {step} => {difference}", sequence.name);
            let is_listed =
                self.intended.covers(&signature, earlier) || self.known_faults.covers(&signature, earlier);
            has_listed_error |= is_listed && difference.is_error();
            !is_listed && (difference.is_error() || !has_listed_error)
        });
        (differences, has_listed_error)
    }
}

/// Formats a group of differences that share a cause: `first` in full, and `others` by name only.
pub(super) fn report(first: &Finding, others: &[Finding]) -> String {
    let mut text = format!("DIFFERENT {} ({})\n", first.sequence, first.step.origin);
    let mut line = |label: &str, content: &str| {
        let shown: String = content.chars().take(SHOWN_CHARACTERS).collect();
        let _ = writeln!(text, "  {label:9}{shown}{}", if shown.len() < content.len() { " ..." } else { "" });
    };
    first.needed.iter().rev().skip(1).rev().for_each(|(_, step)| line("after", &step.to_string()));
    line("request", &first.step.to_string());
    line("kafka", &notation::print(&first.kafka));
    line("plimsoll", &notation::print(&first.plimsoll));
    first.differences.iter().take(SHOWN_LINES).for_each(|difference| line("at", &difference.to_string()));
    if !others.is_empty() {
        let mut names: Vec<_> = others.iter().map(|other| variant(first, other)).collect();
        names.dedup();
        line("also", &format!("{} more: {}", others.len(), names.join(", ")));
    }
    let positions: Vec<_> = first.needed.iter().map(|(position, _)| position.to_string()).collect();
    let steps =
        if positions.is_empty() { String::new() } else { format!(" --steps {}", positions.join(",")) };
    line("replay", &format!("system-tests conformance {}{steps}", first.sequence));
    text
}

/// A short label for `other`, showing only how its sequence, source line or request differs from `first`.
fn variant(first: &Finding, other: &Finding) -> String {
    if other.sequence != first.sequence {
        return other.sequence.clone();
    }
    if other.step.origin != first.step.origin {
        return other.step.origin.clone();
    }
    let version = |finding: &Finding| finding.step.request().map(|request| format!("v{}", request.version));
    let own_version = version(other).filter(|_| version(other) != version(first));
    own_version.into_iter().chain(other.step.choices.iter().cloned()).collect::<Vec<_>>().join(" ")
}
