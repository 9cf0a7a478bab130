//! What compaction may remove, and what it must not bring back.

use std::collections::BTreeMap;

use super::{Decision, Partition, Read, RecordId, Records, name};
use crate::check::{Kind, report};

impl Records {
    /// Whether compaction may have removed the record at `offset`, or with `None` the marker.
    pub(super) fn may_be_compacted(
        &self,
        partition: Partition,
        offset: i64,
        record: Option<RecordId>,
    ) -> bool {
        if !self.rules[partition.0].is_compacted {
            return false;
        }
        let Some(record) = record else { return true };
        let sent = &self.sent[record];
        if sent.value_bytes.is_none() || self.decision(partition, record) != Some(Decision::Committed) {
            return true;
        }
        let history = &self.histories[&partition];
        let may_supersede = |other: &RecordId| {
            let is_aborted =
                matches!(self.decision(partition, *other), Some(Decision::NotAsked | Decision::Aborted));
            let is_placed = |at: &i64| history.facts.get(at).is_some_and(|fact| fact.record == Some(*other));
            !is_aborted && self.sent[*other].offset.filter(is_placed).is_none_or(|at| at > offset)
        };
        history.by_key[&sent.key].iter().rev().any(may_supersede)
    }

    /// Checks that a whole log has no key whose last committed record is a later tombstone.
    pub(crate) fn on_whole_log(&self, read: &Read<'_>) {
        let rules = &self.rules[read.partition.0];
        if !rules.is_compacted || rules.may_miss_deletions {
            return;
        }
        let is_committed =
            |record: RecordId| self.decision(read.partition, record) == Some(Decision::Committed);
        let mut last_by_key = BTreeMap::new();
        for entry in read.entries {
            if let Some(record) = entry.record.filter(|record| is_committed(*record)) {
                last_by_key.insert(self.sent[record].key, (entry.offset, record));
            }
        }
        for (offset, fact) in self.histories[&read.partition].facts.range(..read.range.end) {
            let Some(tombstone) = fact
                .record
                .filter(|record| self.sent[*record].value_bytes.is_none() && is_committed(*record))
            else {
                continue;
            };
            if let Some((kept, record)) = last_by_key.get(&self.sent[tombstone].key)
                && kept < offset
                && self.sent[*record].value_bytes.is_some()
            {
                let detail = format!(
                    "{} has {}, which offset {offset} deleted",
                    read.source,
                    name(read.partition, *kept)()
                );
                report(Kind::DeletedReturned, detail);
            }
        }
    }
}
