//! What logs hold and who reads them: the facts from which a loss is calculated.

use std::collections::BTreeMap;
use std::ops::Range;

use wire::ids::TopicPartition;

use super::{Bound, Deleted, Loss, Readers, Unread};
use crate::client::{Admin, Error, Isolation, Lookup, Resource, Results};
use crate::terminal::Failures;

const POLICY: &str = "cleanup.policy";

/// The offsets of some logs as their leaders report them, and the positions of all groups.
#[derive(Debug, Default)]
pub struct Inventory {
    logs: Results<TopicPartition, Log>,
    readers: Readers,
    /// The reasons why `readers` may be incomplete.
    unknown_groups: Failures,
}

#[derive(Clone, Debug)]
struct Log {
    /// From the log start offset, which may be in remote storage, to the high watermark.
    offsets: Range<i64>,
    /// The leader's log end offset. Records beyond the high watermark may be acknowledged with `acks=1`.
    log_end: i64,
    /// The first offset of the oldest open transaction.
    open_transaction: Option<i64>,
    /// Whether compaction may have left offsets without a record.
    may_have_gaps: bool,
}

impl Inventory {
    /// Reads the positions of all groups. It has no logs yet.
    pub async fn of_groups(admin: &Admin) -> Self {
        let mut unknown_groups = Failures::default();
        let readers = Readers::gather(admin, &mut unknown_groups).await;
        Self { logs: Results::new(), readers, unknown_groups }
    }

    /// Reads the positions of all groups, and the offsets of `partitions`.
    pub(crate) async fn of(admin: &Admin, partitions: impl IntoIterator<Item = TopicPartition>) -> Self {
        let mut inventory = Self::of_groups(admin).await;
        inventory.measure(admin, partitions).await;
        inventory
    }

    /// Reads the offsets of `partitions`.
    pub async fn measure(&mut self, admin: &Admin, partitions: impl IntoIterator<Item = TopicPartition>) {
        let bounds = admin.bounds(partitions, Isolation::ReadUncommitted).await;
        let measured = || bounds.iter().filter(|(_, range)| range.is_ok()).map(|(name, _)| name);
        let stable = admin.list_offsets(measured().cloned(), Lookup::End(Isolation::ReadCommitted)).await;
        let mut log_ends = admin.list_offsets(measured().cloned(), Lookup::LogEnd).await;
        let resource = |name: &TopicPartition| Resource::Topic(name.topic.to_string());
        let configs = admin.configs(measured().map(resource), &[POLICY]).await;

        for (name, range) in bounds {
            let configs = configs.get(&resource(&name)).and_then(|configs| configs.as_ref().ok());
            let policy = configs.and_then(|configs| configs.get(POLICY)?.value.as_deref());
            let stable_offset = stable.get(&name).and_then(|offset| offset.as_ref().ok().copied());
            let log_end = log_ends.remove(&name).unwrap_or(Err(Error::Omitted));
            let log = range.and_then(|offsets| Ok((log_end?, offsets))).map(|(log_end, offsets)| Log {
                log_end: log_end.max(offsets.end),
                open_transaction: stable_offset.filter(|offset| *offset < offsets.end),
                may_have_gaps: policy.is_none_or(|policy| policy.contains("compact")),
                offsets,
            });
            if let Ok(log) = &log {
                self.readers.discard_past(&name, log.offsets.end);
            }
            self.logs.insert(name, log);
        }
    }

    /// Adds a log without open transactions or gaps, with the offset that each of `groups` has committed in it.
    pub fn insert(&mut self, name: TopicPartition, offsets: Range<i64>, groups: &[(&str, i64)]) {
        groups.iter().for_each(|(group, offset)| self.readers.insert(group, &name, Some(*offset)));
        self.logs.insert(
            name,
            Ok(Log { log_end: offsets.end, offsets, open_transaction: None, may_have_gaps: false }),
        );
    }

    /// Notes that the positions of some groups are unknown.
    pub fn add_unknown_groups(&mut self, subject: &str, cause: &str) {
        self.unknown_groups.add(subject, cause);
    }

    /// The offsets of a log from its start to its high watermark, if they are known.
    #[must_use]
    pub fn offsets(&self, name: &TopicPartition) -> Option<Range<i64>> {
        Some(self.logs.get(name)?.as_ref().ok()?.offsets.clone())
    }

    /// The offset up to which every group of the topic has read; `None` if it has no group, or some are unknown.
    #[must_use]
    pub fn consumed(&self, name: &TopicPartition) -> Option<i64> {
        if !self.unknown_groups.is_empty() {
            return None;
        }
        self.readers.offsets(name).map(|(_, offset)| offset).min()
    }

    /// The offsets of each log, or the reason why they are unknown.
    pub(crate) fn bounds(&self) -> Results<TopicPartition, Range<i64>> {
        self.logs.iter().map(|(name, log)| (name.clone(), log.clone().map(|log| log.offsets))).collect()
    }

    pub(crate) const fn readers(&self) -> &Readers {
        &self.readers
    }

    pub(crate) const fn unknown_groups(&self) -> &Failures {
        &self.unknown_groups
    }

    /// The loss from deleting these ranges of offsets. A range may extend beyond its log.
    pub fn loss(&self, ranges: impl IntoIterator<Item = (TopicPartition, Range<i64>)>) -> Loss {
        self.count(ranges, false)
    }

    /// The most that is lost with these ranges of offsets, which a replica has reported. So it needs no leader.
    pub fn loss_at_most(&self, ranges: impl IntoIterator<Item = (TopicPartition, Range<i64>)>) -> Loss {
        self.count(ranges, true).at_most()
    }

    fn count(
        &self,
        ranges: impl IntoIterator<Item = (TopicPartition, Range<i64>)>,
        are_bounds: bool,
    ) -> Loss {
        let mut loss = Loss::default();
        let mut unread = BTreeMap::<(String, String), u64>::new();
        let mut unmeasured = Failures::default();
        let mut transactions = Failures::default();
        for (name, range) in ranges {
            let log = self.logs.get(&name).map_or(Err(&Error::Omitted), Result::as_ref);
            let reported = Log {
                offsets: range.clone(),
                log_end: range.end,
                open_transaction: None,
                may_have_gaps: true,
            };
            let log = if are_bounds { log.or(Ok(&reported)) } else { log };
            let Some(log) = unmeasured.check(&name, log) else { continue };
            let Range { start, end } = range.start.max(log.offsets.start)..range.end.min(log.log_end);
            if start >= end {
                continue;
            }

            loss.partitions.push(Deleted {
                topic: name.topic.to_string(),
                partition: name.partition,
                first_offset: start,
                last_offset: end - 1,
                records: end.abs_diff(start),
            });
            for (group, offset) in self.readers.offsets(&name).filter(|(_, offset)| *offset < end) {
                let records = unread.entry((group.to_owned(), name.topic.to_string())).or_default();
                *records += end.abs_diff(offset.max(start));
            }
            if log.may_have_gaps {
                loss.bound = Bound::AtMost;
            }
            if log.open_transaction.is_some_and(|first_offset| first_offset < end) {
                let cause =
                    "this deletes records of an open transaction; if it commits, consumers see only the rest";
                transactions.add(&name, cause);
            }
        }

        loss.records = Some(loss.partitions.iter().map(|deleted| deleted.records).sum());
        let unread = unread.into_iter().map(|((group, topic), records)| Unread { group, topic, records });
        loss.unread = unread.collect();
        loss.warnings = transactions.lines();
        if !loss.partitions.is_empty() {
            loss.unknown = self.unknown_groups.lines();
        }
        loss.unless(&unmeasured)
    }

    /// The loss from deleting every record of `partitions`.
    pub fn loss_of_all(&self, partitions: impl IntoIterator<Item = TopicPartition>) -> Loss {
        self.loss(partitions.into_iter().map(|name| (name, 0..i64::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn name(index: i32) -> TopicPartition {
        TopicPartition::new("t", index)
    }

    #[test]
    fn a_group_loses_what_is_deleted_beyond_its_offsets() {
        let mut inventory = Inventory::default();
        inventory.insert(name(0), 10..40, &[("done", 30), ("one partition", 15)]);
        inventory.insert(name(1), 2..5, &[("done", 5)]);
        inventory.insert(TopicPartition::new("u", 0), 0..9, &[("other topic", 0)]);
        inventory.readers.insert("no commit", &name(1), None);

        let loss = inventory.loss([(name(0), 0..20), (name(1), 0..i64::MAX)]);

        assert_eq!(Vec::from_iter(loss.unread()), [("no commit", 13), ("one partition", 8)]);
        assert_eq!(loss.amount(), "13 records");
        assert_eq!(loss.clone().at_most().amount(), "at most 13 records");
        assert!(loss.ensure_within(Some(13)).is_ok() && loss.ensure_within(Some(12)).is_err());
    }

    #[test]
    fn unknown_groups_are_not_reported_as_none() {
        let mut inventory = Inventory::default();
        inventory.insert(name(0), 0..1, &[]);
        inventory.add_unknown_groups("broker 2", "it is down");

        let text = inventory.loss_of_all([name(0)]).to_string();

        assert!(text.contains("broker 2: it is down") && !text.contains("No group"), "{text}");
    }

    #[test]
    fn a_log_without_a_leader_makes_the_loss_unknown_in_text_and_json() {
        let mut inventory = Inventory::default();
        inventory.insert(name(0), 0..7, &[]);
        inventory.logs.insert(name(1), Err(Error::NoLeader));

        let loss = inventory.loss_of_all([name(0), name(1)]).at_most();

        let value = serde_json::to_value(&loss).unwrap();
        assert_eq!((&value["records"], &value["bound"]), (&json!(null), &json!("unknown")));
        assert_eq!(loss.amount(), "an unknown number of records");
        assert!(loss.ensure_within(Some(u64::MAX)).is_err() && !loss.to_string().contains("No group"));
    }
}
