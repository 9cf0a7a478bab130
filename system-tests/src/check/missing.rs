//! Finds acknowledged records that are missing at the end of a test, and decides whether retention, `DeleteRecords`
//! or compaction accounts for them.

use std::collections::BTreeMap;

use super::Rules;
use super::compaction::Compaction;
use super::index::{Index, Place};
use super::removals::Candidate;
use crate::clients::workload::{History, Outcome, Sent};

/// The maximum overhead of a record in the log: its key, its framing and a whole batch header.
const OVERHEAD_BYTES_MAX: u64 = 128;

/// Decides whether retention, DeleteRecords or compaction may have removed a record.
pub(super) struct Explanations<'a> {
    rules: &'a Rules,
    pub(super) compaction: Compaction,
    /// An upper bound for the end offset of each partition, from what clients saw.
    ends: BTreeMap<i32, i64>,
}

impl<'a> Explanations<'a> {
    pub(super) fn of(history: &History, index: &Index<'_>, rules: &'a Rules) -> Self {
        let mut ends: BTreeMap<i32, i64> = BTreeMap::new();
        let acknowledged = history.sent.iter().filter_map(|sent| Some((sent.partition, sent.offset()?)));
        for (partition, offset) in acknowledged.chain(index.records.iter().map(|(place, _)| *place)) {
            let end = ends.entry(partition).or_default();
            *end = offset.saturating_add(1).max(*end);
        }
        for sent in history.sent.iter().filter(|sent| sent.offset().is_none()) {
            let end = ends.entry(sent.partition).or_default();
            *end = end.saturating_add(1);
        }
        Self { rules, compaction: Compaction::of(history, index, rules), ends }
    }

    /// Whether retention or DeleteRecords may have removed a record.
    fn may_be_deleted(&self, sent: &Sent, (partition, offset): Place) -> bool {
        let records = self.ends.get(&partition).map_or(0, |end| end.saturating_sub(offset).max(0));
        let bytes_from = records.unsigned_abs().saturating_mul(self.rules.record_bytes + OVERHEAD_BYTES_MAX);
        let record = Candidate { partition, offset, sent_at: sent.sent_at, bytes_from };
        self.rules.removals.permit(record, self.rules.now_for(sent))
    }

    /// Whether a record that is still in the log is eligible for removal by retention, `DeleteRecords` or compaction.
    pub(super) fn is_removable(&self, sent: &Sent, place: Place) -> bool {
        self.may_be_deleted(sent, place) || self.compaction.may_remove(sent, self.rules)
    }

    /// The acknowledged records that are missing from the final read, unless retention, DeleteRecords or
    /// compaction may have removed them.
    pub(super) fn unexplained<'h>(&self, history: &'h History, index: &Index<'_>) -> Vec<&'h Sent> {
        // The last sequence and offset that were acknowledged, by producer and partition.
        let mut last: BTreeMap<(u32, i32), (u64, i64)> = BTreeMap::new();
        let mut missing = Vec::new();
        for sent in history.sent.iter().filter(|sent| matches!(sent.outcome, Outcome::Acknowledged { .. })) {
            let id = sent.stamp.id;
            let writer = (id.producer, sent.partition);
            if let Some(offset) = sent.offset() {
                last.insert(writer, (id.sequence, offset));
            }
            if index.is_present(id) {
                continue;
            }

            // If the acknowledgement carried no offset, use a lower bound: an idempotent producer's record must come
            // after the previous record that it wrote to the partition.
            let earlier =
                last.get(&writer).filter(|(sequence, _)| history.idempotent && *sequence < id.sequence);
            let offset = sent.offset().or(earlier.map(|(_, offset)| offset.saturating_add(1))).unwrap_or(0);
            // A record counts as legitimately deleted only if it is below the log start offset and retention or
            // DeleteRecords allowed its removal.
            let is_before_start = history.starts.get(&sent.partition).is_some_and(|start| offset < *start);
            let is_deleted = is_before_start && self.may_be_deleted(sent, (sent.partition, offset));
            if !is_deleted && !self.compaction.may_remove(sent, self.rules) {
                missing.push(sent);
            }
        }
        missing
    }
}
