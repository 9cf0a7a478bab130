//! The records that a command would delete, and the groups that have not read them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde::Serialize;

use super::position::Bounds;
use super::readers::Readers;
use crate::terminal::{Failures, Table, count};

/// The maximum number of partitions in the text output. The JSON output lists all partitions.
const ROWS_MAX: usize = 20;

/// The records that a command would delete. Counts are offset differences, so they include transaction markers and
/// records removed by compaction.
#[derive(Debug, Default, Serialize)]
pub(super) struct Loss {
    partitions: Vec<Deleted>,
    unread: Vec<Unread>,
    /// The reasons why more may be lost than is listed.
    unknown: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Deleted {
    topic: String,
    partition: i32,
    first_offset: i64,
    last_offset: i64,
    records: i64,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Unread {
    group: String,
    topic: String,
    records: i64,
}

impl Loss {
    pub(super) fn new(deleted: &Bounds, readers: &Readers, unknown: &Failures) -> Self {
        let mut partitions = Vec::new();
        let mut unread = BTreeMap::<(&str, &str), i64>::new();
        for (name, Range { start, end }) in deleted.iter().filter(|(_, range)| !range.is_empty()) {
            partitions.push(Deleted {
                topic: name.topic.to_string(),
                partition: name.partition,
                first_offset: *start,
                last_offset: end - 1,
                records: end - start,
            });
            for (group, offset) in readers.offsets(name).filter(|(_, offset)| offset < end) {
                *unread.entry((group, name.topic.as_str())).or_default() += end - offset.max(*start);
            }
        }

        let unread = unread.into_iter().map(|((group, topic), records)| Unread {
            group: group.to_owned(),
            topic: topic.to_owned(),
            records,
        });
        Self { partitions, unread: unread.collect(), unknown: unknown.lines() }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The record count as text, such as `2 records`.
    pub(super) fn records(&self) -> String {
        count(self.partitions.iter().map(|deleted| deleted.records).sum::<i64>(), "record")
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.partitions.is_empty() {
            let rows = self.partitions.iter().take(ROWS_MAX).map(|deleted| {
                let Deleted { topic, partition, first_offset, last_offset, records } = deleted;
                [
                    format!("{topic}-{partition}"),
                    format!("{first_offset} to {last_offset}"),
                    records.to_string(),
                ]
            });
            write!(f, "{}", Table::new(["PARTITION", "DELETED OFFSETS", "RECORDS"], rows))?;
        }
        if self.partitions.len() > ROWS_MAX {
            writeln!(f, "and {}", count(self.partitions.len() - ROWS_MAX, "more partition"))?;
        }

        if !self.unread.is_empty() {
            let rows =
                self.unread.iter().map(|it| [it.group.clone(), it.topic.clone(), it.records.to_string()]);
            write!(f, "\n{}", Table::new(["GROUP", "TOPIC", "UNREAD RECORDS DELETED"], rows))?;
        } else if self.unknown.is_empty() && !self.partitions.is_empty() {
            writeln!(f, "No group loses unread records.")?;
        }
        if !self.unknown.is_empty() {
            writeln!(f, "More may be lost, because this is unknown:\n  {}", self.unknown.join("\n  "))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use wire::ids::TopicPartition;

    use super::*;

    #[test]
    fn a_group_loses_what_is_deleted_beyond_its_offsets() {
        let [first, second] = [0, 1].map(|index| TopicPartition::new("t", index));
        let mut readers = Readers::default();
        readers.insert("done", &first, Some(30));
        readers.insert("done", &second, Some(5));
        readers.insert("one partition", &first, Some(15));
        readers.insert("no commit", &second, None);
        readers.insert("other topic", &TopicPartition::new("u", 0), Some(0));

        let loss = Loss::new(&[(first, 10..20), (second, 2..5)].into(), &readers, &Failures::default());
        let unread: Vec<_> = loss.unread.iter().map(|it| (it.group.as_str(), it.records)).collect();
        assert_eq!(unread, [("no commit", 13), ("one partition", 8)]);
        assert_eq!(loss.records(), "13 records");
    }

    #[test]
    fn unknown_groups_are_not_reported_as_none() {
        let mut unknown = Failures::default();
        unknown.add("broker 2", "it is down");
        let deleted = [(TopicPartition::new("t", 0), 0..1)].into();
        let text = Loss::new(&deleted, &Readers::default(), &unknown).to_string();
        assert!(text.contains("broker 2: it is down") && !text.contains("No group"), "{text}");
    }
}
