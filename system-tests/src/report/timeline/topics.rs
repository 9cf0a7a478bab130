//! Finds the topics that a failure is about.

use std::collections::BTreeSet;

use super::leaders::is_internal;
use crate::report::record::{ScenarioRecord, split_partition};

/// The maximum number of failed topics shown at the top of the timeline.
const FAILED_TOPICS_MAX: usize = 3;

/// The topics mentioned in the failure message, or else the scenario's only topic.
///
/// Only the first line that mentions a topic is used, because later lines may quote a broker log that mentions
/// every topic.
pub(super) fn failed(record: &ScenarioRecord) -> Vec<&str> {
    let Some(reason) = record.verdict.failure() else { return Vec::new() };
    let mut topics: BTreeSet<_> = record.leaders.keys().map(|name| split_partition(name).0).collect();
    topics.extend(record.loads.iter().map(|load| load.name.as_str()));

    if let Some(named) = reason.lines().map(|line| named_in(line, &topics)).find(|named| !named.is_empty()) {
        return named;
    }
    topics.retain(|topic| !is_internal(topic));
    if topics.len() == 1 { topics.into_iter().collect() } else { Vec::new() }
}

/// Returns the topics that `line` mentions, either by name (`orders`) or through a partition name (`orders-2`).
fn named_in<'a>(line: &str, topics: &BTreeSet<&'a str>) -> Vec<&'a str> {
    let is_in_name = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
    let mut named = Vec::new();
    for word in line.split(|character| !is_in_name(character)) {
        let bare = word.trim_end_matches('.');
        let topic =
            [word, bare, split_partition(bare).0].into_iter().find_map(|name| topics.get(name).copied());
        named.extend(topic.filter(|topic| !named.contains(topic)));
    }
    named.truncate(FAILED_TOPICS_MAX);
    named
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::TestOutcome;

    fn failed_topics(partitions: &[&str], reason: &str) -> String {
        let leaders = partitions.iter().map(|name| ((*name).to_owned(), Vec::new())).collect();
        let verdict = TestOutcome::Failed(reason.into());
        failed(&ScenarioRecord { leaders, verdict, ..ScenarioRecord::default() }).join(" ")
    }

    #[test]
    fn a_topic_is_found_by_its_whole_name_or_a_partition() {
        let partitions = ["after-0", "after-1-0", "calm-0", "or-0"];

        assert_eq!(failed_topics(&partitions, "read after-1 back: 2 anomalies in topic after-1"), "after-1");
        assert_eq!(failed_topics(&partitions, "error: calm-0."), "calm");
        assert_eq!(failed_topics(&partitions, "node 1 exited:\nlog of calm-0\nlog of after-0"), "calm");
        assert_eq!(failed_topics(&partitions, "timed out"), "");
    }

    #[test]
    fn a_failure_that_names_no_topic_selects_the_only_one() {
        assert_eq!(failed_topics(&["__consumer_offsets-0", "orders-0", "orders-1"], "timed out"), "orders");
    }
}
