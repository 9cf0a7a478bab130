//! Kafka's recorded responses, in one file per test area. Consecutive identical responses share a line.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::compare::without_messages;
use super::script::{Sequence, Step};
use crate::protocol::notation;

const HEADER: &str =
    "# Apache Kafka's normalized responses, written by `system-tests conformance --record`.\n";

/// Kafka's recorded responses for each test case, by case name.
pub(super) struct Recordings(BTreeMap<String, String>);

impl Recordings {
    pub(super) fn read(directory: &Path) -> anyhow::Result<Self> {
        let mut cases = BTreeMap::new();
        for path in super::files_in(directory)? {
            let text =
                std::fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))?;
            for case in text.split("\ncase ").skip(1) {
                cases.insert(
                    case.split(' ').next().unwrap_or_default().to_owned(),
                    case.trim_end().to_owned(),
                );
            }
        }
        Ok(Self(cases))
    }

    pub(super) fn outcomes(&self, sequence: &Sequence) -> anyhow::Result<Vec<Value>> {
        let name = &sequence.name;
        let advice = format!("run `system-tests conformance --record {name}`");
        let mut lines =
            self.0.get(name).with_context(|| format!("{name} is not recorded: {advice}"))?.lines();
        ensure!(lines.next() == Some(&title(sequence)), "{name} has changed since it was recorded: {advice}");
        let mut outcomes = Vec::new();
        for line in lines {
            let (count, outcome) =
                parse_line(line).with_context(|| format!("the recording of {name}: {line}"))?;
            outcomes.extend(std::iter::repeat_n(outcome, count.min(sequence.steps.len())));
        }
        ensure!(outcomes.len() == sequence.steps.len(), "the recording of {name} is incomplete: {advice}");
        Ok(outcomes)
    }

    pub(super) fn insert(&mut self, sequence: &Sequence, outcomes: &[Value]) {
        let lines: Vec<_> = sequence.steps.iter().zip(outcomes.iter().map(without_messages)).collect();
        let mut text = title(sequence);
        for run in lines.chunk_by(|(a, first), (b, second)| a.origin == b.origin && first == second) {
            if let [(step, outcome), ..] = run {
                let _ = write!(text, "\n  {} {} => {}", run.len(), label(step), notation::print(outcome));
            }
        }
        self.0.insert(sequence.name.clone(), text);
    }

    /// Rewrites the recording files with Kafka's responses for `cases`. Recordings of other cases are dropped.
    pub(super) fn write(&self, directory: &Path, cases: &[Sequence]) -> anyhow::Result<()> {
        let mut files = BTreeMap::new();
        for (case, text) in cases.iter().filter_map(|case| Some((case, self.0.get(&case.name)?))) {
            writeln!(files.entry(case.area()).or_insert_with(|| HEADER.to_owned()), "\ncase {text}")?;
        }
        files.into_iter().try_for_each(|(area, text)| {
            let path = directory.join(format!("{area}.txt"));
            std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))
        })
    }
}

/// The heading of a case's recording: its name and a checksum of its steps, which detects stale recordings.
fn title(sequence: &Sequence) -> String {
    let steps: String = sequence.steps.iter().map(Step::to_string).collect();
    format!("{} {:08x}", sequence.name, crc_fast::crc32_iscsi(steps.as_bytes()))
}

fn label(step: &Step) -> String {
    let version = step.request().map(|request| format!("v{}", request.version));
    [step.kind()].into_iter().chain(version).chain(step.choices.iter().cloned()).collect::<Vec<_>>().join(" ")
}

fn parse_line(line: &str) -> anyhow::Result<(usize, Value)> {
    let (label, outcome) = line.trim_start().split_once(" => ").context("expected ` => `")?;
    Ok((label.split(' ').next().unwrap_or_default().parse()?, notation::parse(outcome)?))
}
