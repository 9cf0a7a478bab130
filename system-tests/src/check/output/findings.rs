//! Reports where an application's output violates the expected delivery guarantees.

use std::collections::HashMap;

use super::ledger::{InputEntry, Label, Ledger, OutputEntry};
use super::{Delivery, Offsets};

/// The maximum number of example records listed for each kind of violation.
const EXAMPLES: usize = 3;

type Match<'a> = (&'a Label, &'a InputEntry, &'a OutputEntry);

impl Ledger {
    /// Returns one message per kind of violation found. Input records at or after the `goal` offsets need not have
    /// an output yet. Those from `processed` on are not lost, because the application would get them at its next start.
    pub(crate) fn findings(&self, goal: &Offsets, processed: &Offsets) -> Vec<String> {
        if let Some(reason) = self.inconclusive(goal) {
            return vec![reason];
        }

        let matches = self.inputs.iter().filter_map(|(id, input)| Some((id, input, self.outputs.get(id)?)));
        let mut matches: Vec<_> = matches.collect();
        matches.sort_unstable_by_key(|(_, input, _)| input.position);

        let lost = self.missing_between(&Offsets::new(), processed);
        let unprocessed = self.missing_between(processed, goal);
        let mut findings = Vec::from_iter(lost.map(|missing| format!("lost: {missing}")));
        findings.extend(
            unprocessed.map(|missing| format!("unprocessed, because no application is running: {missing}")),
        );
        if self.expectation.delivery == Delivery::ExactlyOnce {
            findings.extend(self.duplicated(&matches));
        }
        if self.expectation.ordered {
            findings.extend(self.reordered(&matches));
        }
        if !self.expectation.allow_unmatched {
            findings.extend(self.unmatched());
        }
        findings
    }

    /// Returns why the comparison is inconclusive, if it is: for example, because there was no input.
    fn inconclusive(&self, goal: &Offsets) -> Option<String> {
        let topic = &self.expectation.input;
        if self.error.is_some() {
            return self.error.clone();
        }
        if goal.is_empty() {
            return Some(format!("{topic} has no records, so nothing was tested"));
        }
        if self.expectation.ordered && self.inputs.values().all(|input| input.key.is_none()) {
            return Some(format!("no record of {topic} has a key, so the order by key was not tested"));
        }
        None
    }

    /// The offset after the last input that has an output, in each partition.
    pub(crate) fn answered_ends(&self) -> Offsets {
        let mut ends = Offsets::new();
        for (_, input) in self.inputs.iter().filter(|(id, _)| self.outputs.contains_key(id)) {
            let end = ends.entry(input.position.partition).or_default();
            *end = (input.position.offset + 1).max(*end);
        }
        ends
    }

    pub(crate) fn missing(&self, goal: &Offsets) -> Option<String> {
        self.missing_between(&Offsets::new(), goal)
    }

    fn missing_between(&self, starts: &Offsets, ends: &Offsets) -> Option<String> {
        let inputs = self.inputs.iter().map(|(id, input)| (input.position, id));
        let due = inputs.filter(|(position, _)| {
            let offset_in = |offsets: &Offsets| offsets.get(&position.partition).copied().unwrap_or(0);
            (offset_in(starts)..offset_in(ends)).contains(&position.offset)
        });
        let mut missing: Vec<_> = due.filter(|(_, id)| !self.outputs.contains_key(id)).collect();
        if missing.len() as u64 <= self.unread_outputs {
            return None;
        }
        missing.sort_unstable_by_key(|(position, _)| *position);

        let heading = format!("{} of {} inputs have no output", missing.len(), self.inputs.len());
        paragraph(
            heading,
            missing
                .iter()
                .map(|(position, id)| format!("id {id} from {}", position.describe(&self.expectation.input))),
        )
    }

    fn duplicated(&self, matches: &[Match<'_>]) -> Option<String> {
        let topic = &self.expectation.output;
        let repeated = matches.iter().filter(|(_, input, output)| output.copies > input.copies);
        let heading = format!(
            "duplicated: {} of {} inputs have too many outputs",
            repeated.clone().count(),
            self.inputs.len()
        );
        let examples = repeated.map(|(id, _, OutputEntry { first, last, copies })| {
            format!("id {id} {copies} times, from {} to {}", first.describe(topic), last.describe(topic))
        });
        paragraph(heading, examples)
    }

    /// Checks per-key ordering. Only each input's first output counts, because a restarted application reprocesses
    /// earlier input.
    fn reordered(&self, matches: &[Match<'_>]) -> Option<String> {
        let mut previous = HashMap::new();
        let mut pairs = Vec::new();
        for (id, input, output) in matches {
            let Some(key) = &input.key else { continue };
            let position = output.first;
            // Compare only records from the same input partition. If their outputs are in different partitions,
            // the order is lost, which counts as a violation.
            if let Some((earlier_id, earlier)) =
                previous.insert((input.position.partition, key), (id, position))
                && (earlier.partition != position.partition || earlier.offset > position.offset)
            {
                pairs.push((key, id, position, earlier_id, earlier));
            }
        }

        let topic = &self.expectation.output;
        let heading =
            format!("reordered: {} outputs do not follow the previous one of their key", pairs.len());
        let examples = pairs.iter().map(|(key, id, position, earlier_id, earlier)| {
            format!(
                "key {key}: id {id} at {} must follow {earlier_id} at {}",
                position.describe(topic),
                earlier.describe(topic)
            )
        });
        paragraph(heading, examples)
    }

    fn unmatched(&self) -> Option<String> {
        let mut unmatched: Vec<_> =
            self.outputs.iter().filter(|(id, _)| !self.inputs.contains_key(id)).collect();
        unmatched.sort_unstable_by_key(|(_, output)| output.first);

        let heading =
            format!("unmatched: {} ids in the output belong to no committed input", unmatched.len());
        paragraph(
            heading,
            unmatched.iter().map(|(id, output)| {
                format!("id {id} at {}", output.first.describe(&self.expectation.output))
            }),
        )
    }
}

/// Formats `heading` followed by a list of the first few examples. Returns `None` if there are no examples.
pub(super) fn paragraph(heading: String, examples: impl Iterator<Item = String>) -> Option<String> {
    let examples: Vec<_> = examples.take(EXAMPLES).collect();
    (!examples.is_empty()).then(|| format!("{heading}, such as\n- {}", examples.join("\n- ")))
}
