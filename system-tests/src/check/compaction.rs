//! Checks that compaction keeps the last record of each key, and that a deleted key never reappears.

use std::collections::HashMap;

use super::{Finding, Index, Rules};
use crate::clients::workload::{Fate, History, Key, RecordId, Sent};

/// The final state of one key.
#[derive(Default)]
struct Latest {
    /// The offset and ID of the key's last record in the final read.
    present: Option<(i64, RecordId)>,
    /// The sequence number of the key's latest tombstone that may have been written and then removed after
    /// `delete.retention.ms`.
    expired: Option<u64>,
}

/// The final state of each key in each partition of a topic. Empty unless the topic is compacted.
#[derive(Default)]
pub(super) struct Compaction(HashMap<(i32, Key), Latest>);

impl Compaction {
    pub(super) fn of(history: &History, index: &Index<'_>, rules: &Rules) -> Self {
        let mut keys: HashMap<_, Latest> = HashMap::new();
        if !history.compacted {
            return Self(keys);
        }

        for (record, (partition, offset)) in &index.present {
            let latest = keys.entry((*partition, rules.keys.key(*record))).or_default();
            latest.present = latest.present.max(Some((*offset, *record)));
        }
        for sent in history.sent.iter().filter(|sent| rules.keys.is_tombstone(sent.stamp.id)) {
            if history.fate(&sent.stamp) != Fate::Aborted
                && rules.removals.permit_expiry(sent.sent_at, rules.now_for(sent))
            {
                let latest = keys.entry((sent.partition, rules.keys.key(sent.stamp.id))).or_default();
                latest.expired = latest.expired.max(Some(sent.stamp.id.sequence));
            }
        }
        Self(keys)
    }

    fn latest(&self, sent: &Sent, rules: &Rules) -> Option<&Latest> {
        self.0.get(&(sent.partition, rules.keys.key(sent.stamp.id)))
    }

    /// Whether compaction may have removed the record: its key has a later record, or a tombstone that may have
    /// expired.
    pub(super) fn may_remove(&self, sent: &Sent, rules: &Rules) -> bool {
        let Some(latest) = self.latest(sent, rules) else { return false };
        let sequence = sent.stamp.id.sequence;
        // Compare offsets as well as sequences: a non-idempotent producer's retries can put an earlier sequence at
        // a later offset.
        let is_later = |(offset, record): (i64, RecordId)| {
            record.sequence > sequence || sent.offset().is_some_and(|own| offset > own)
        };
        latest.present.is_some_and(is_later) || latest.expired.is_some_and(|expired| expired >= sequence)
    }

    /// Finds keys that still have a value in the final read, although a tombstone for them was acknowledged.
    pub(super) fn returned_keys(&self, history: &History, rules: &Rules) -> Vec<Finding> {
        let tombstones = history.sent.iter().filter(|sent| {
            rules.keys.is_tombstone(sent.stamp.id) && history.fate(&sent.stamp) == Fate::Committed
        });
        let returned = tombstones.filter_map(|tombstone| {
            let deleted_at = tombstone.offset()?;
            let (offset, record) = self.latest(tombstone, rules)?.present?;
            (offset < deleted_at && !rules.keys.is_tombstone(record)).then(|| Finding::KeyReturned {
                key: rules.keys.key(record),
                partition: tombstone.partition,
                offset,
                deleted_at,
            })
        });
        returned.collect()
    }
}
