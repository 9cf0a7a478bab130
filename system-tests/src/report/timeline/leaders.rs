//! The leaders of partitions. Partitions with the same history share a row.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::Timeline;
use super::shapes::{Key, bar, lane};
use crate::report::events::{Event, Subject};
use crate::report::record::split_partition;

const NODE_CLASSES: [&str; 5] = ["node1", "node2", "node3", "node4", "node5"];
/// The number of rows shown by default. The rest are collapsed.
const ROWS_SHOWN: usize = 16;
/// A row's label lists at most `TOPICS_LISTED` topics, and at most `RANGES_LISTED` partition ranges per topic. The
/// tooltip has the full list.
const TOPICS_LISTED: usize = 2;
const RANGES_LISTED: usize = 4;

/// A row of partitions that have the same leader history.
struct Row<'a> {
    changes: &'a [(f64, i32)],
    absences: Vec<&'a Event>,
    /// Partition indexes, by topic.
    partitions: BTreeMap<&'a str, Vec<u32>>,
}

impl Row<'_> {
    fn has_history_of(&self, other: &Self) -> bool {
        let times = |event: &&Event| (event.from_s, event.to_s);
        self.changes == other.changes && self.absences.iter().map(times).eq(other.absences.iter().map(times))
    }
}

impl Timeline<'_> {
    /// Renders the leader history of the selected topics, with a legend. `None` if they have no partitions.
    pub(super) fn leaders(&self, is_selected: impl Fn(&str) -> bool) -> Option<(Vec<Key>, Markup)> {
        let rows = self.leader_rows(is_selected);
        if rows.is_empty() {
            return None;
        }

        let mut keys = Vec::new();
        let lanes: Vec<_> = rows.iter().map(|row| self.leader_lane(row, &mut keys)).collect();
        keys.sort_by_key(|(class, meaning)| (!NODE_CLASSES.contains(class), meaning.len(), meaning.clone()));
        let (shown, folded) = lanes.split_at(lanes.len().min(ROWS_SHOWN));
        let markup = html! {
            @for lane in shown { (lane) }
            @if !folded.is_empty() {
                details { summary { (folded.len()) " more" } @for lane in folded { (lane) } }
            }
        };
        Some((keys, markup))
    }

    fn leader_rows(&self, is_selected: impl Fn(&str) -> bool) -> Vec<Row<'_>> {
        let mut partitions: Vec<_> =
            self.record.leaders.iter().map(|(name, changes)| (split_partition(name), changes)).collect();
        partitions.retain(|((topic, _), _)| is_selected(topic));
        partitions.sort_by_key(|((topic, index), _)| (is_internal(topic), *topic, *index));

        let mut rows: Vec<Row<'_>> = Vec::new();
        for ((topic, index), changes) in partitions {
            let subject = Subject::Topic(topic.into());
            let absences = self.events.iter().filter(|event| event.subject == subject).collect();
            let new = Row { changes, absences, partitions: BTreeMap::from([(topic, vec![index])]) };
            match rows.iter_mut().find(|row| row.has_history_of(&new)) {
                Some(row) => row.partitions.entry(topic).or_default().push(index),
                None => rows.push(new),
            }
        }
        rows
    }

    fn leader_lane(&self, row: &Row<'_>, keys: &mut Vec<Key>) -> Markup {
        let mut bars = Vec::new();
        let mut draw = |key: Key, from_s: f64, to_s: f64, text: &str| {
            if from_s < to_s {
                bars.push(bar(self.axis, key.0, from_s, to_s, text));
                keys.push(key);
            }
        };

        for (from_s, to_s, node) in self.axis.intervals(row.changes) {
            if *node >= 0 {
                draw(
                    (node_class(*node), format!("led by node {node}")),
                    from_s,
                    to_s,
                    &format!("node {node}"),
                );
            } else if !row.absences.iter().any(|event| event.from_s <= from_s && to_s <= self.end_s(event)) {
                draw(("leaderless", "no leader".into()), from_s, to_s, "no leader");
            }
            for outage in self.outages(*node) {
                let key = ("down", "the leader is down".into());
                let text = format!("node {node} {}", outage.name);
                draw(key, from_s.max(outage.from_s), to_s.min(self.end_s(outage)), &text);
            }
        }
        for absence in &row.absences {
            draw(
                ("absent", "not in the metadata".into()),
                absence.from_s,
                self.end_s(absence),
                &absence.name,
            );
        }

        let label = html! {
            span title=(label(&row.partitions, usize::MAX, usize::MAX)) {
                (label(&row.partitions, TOPICS_LISTED, RANGES_LISTED))
            }
        };
        lane(&label, &html! { @for bar in bars { (bar) } })
    }
}

pub(super) fn is_internal(topic: &str) -> bool {
    topic.starts_with("__")
}

fn node_class(node: i32) -> &'static str {
    let index = (node.unsigned_abs() as usize + NODE_CLASSES.len() - 1) % NODE_CLASSES.len();
    NODE_CLASSES.get(index).copied().unwrap_or_default()
}

/// A label such as `orders [0–3, 7], notes [0]`.
fn label(partitions: &BTreeMap<&str, Vec<u32>>, topics_max: usize, ranges_max: usize) -> String {
    let mut topics: Vec<_> = partitions.iter().collect();
    topics.sort_by_key(|(topic, _)| is_internal(topic));
    let listed = topics.iter().take(topics_max).map(|(topic, indexes)| match ranges(indexes) {
        ranges if ranges.len() > ranges_max => format!("{topic} [{} partitions]", indexes.len()),
        ranges => format!("{topic} [{}]", ranges.join(", ")),
    });
    let listed = listed.collect::<Vec<_>>().join(", ");
    match topics.len().saturating_sub(topics_max) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

fn ranges(indexes: &[u32]) -> Vec<String> {
    let runs = indexes.chunk_by(|first, second| first.checked_add(1) == Some(*second));
    let ranges = runs.map(|run| match run {
        [first, .., last] => format!("{first}–{last}"),
        single => single.iter().map(u32::to_string).collect(),
    });
    ranges.collect()
}
