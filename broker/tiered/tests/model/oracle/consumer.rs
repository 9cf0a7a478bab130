//! The rules for what a consumer reads from any replica.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{Content, Entry, Oracle};
use crate::model::failure::{Checked, require};

/// The result of reading a replica from its start to its high watermark.
#[derive(Debug, Default)]
pub(crate) struct Consumed {
    pub(crate) offsets: Range<i64>,
    pub(crate) last_stable_offset: i64,
    /// The records at `read_uncommitted`.
    pub(crate) records: BTreeMap<i64, Content>,
    /// The offsets of the records visible at `read_committed`.
    pub(crate) committed: BTreeSet<i64>,
    /// The offsets at which the fetch failed because of an injected fault.
    pub(crate) unreadable: BTreeSet<i64>,
    /// Whether the replica has damage that is not repaired yet.
    pub(crate) has_damage: bool,
}

impl Oracle {
    pub(crate) fn check(&self, consumed: &Consumed) -> Checked {
        self.check_records(consumed)?;
        self.check_completeness(consumed)?;
        self.check_deleted_keys(consumed)?;

        let expected = self.current().last_stable_offset(consumed.offsets.end);
        let is_hanging = consumed.last_stable_offset < expected && !consumed.has_damage;
        let stable = consumed.last_stable_offset;
        require!(
            !is_hanging || !self.allowed.lost.is_empty(),
            TransactionHangs,
            "the last stable offset is {stable}, not {expected}"
        );
        Ok(())
    }

    /// Checks that each consumed record matches what was produced, and is visible at the right isolation level.
    fn check_records(&self, consumed: &Consumed) -> Checked {
        let history = self.current();
        for (&offset, content) in &consumed.records {
            require!(offset < self.allowed.committed, UndecidedVisible, "offset {offset} is not committed");
            let entry = history.get(offset).unwrap();
            let written = entry.content;
            require!(*content == written, RecordChanged, "offset {offset} has {content:?}, not {written:?}");

            if consumed.committed.contains(&offset) {
                if self.may_end_among(entry, &self.allowed.forced) {
                    continue;
                }
                require!(!entry.is_aborted(), AbortedVisible, "offset {offset} was aborted");
                let is_decided = history.is_decided(entry, self.allowed.committed);
                require!(is_decided, UndecidedVisible, "the transaction of offset {offset} is open");
            } else if offset < consumed.last_stable_offset && !entry.is_aborted() {
                let is_excused = self.has_unknown_outcome(entry);
                require!(is_excused, CommittedHidden, "read_committed skips offset {offset}");
            }
        }
        Ok(())
    }

    /// Checks that every missing record is explained by a deletion, compaction or an injected fault.
    fn check_completeness(&self, consumed: &Consumed) -> Checked {
        let latest = self.latest_by_key();
        for (offset, entry) in
            self.current().entries().filter(|(offset, _)| consumed.offsets.contains(offset))
        {
            let is_read = consumed.records.contains_key(&offset) || self.is_unavailable(offset, consumed);
            require!(
                is_read || self.is_dispensable(offset, entry, &latest),
                RecordMissing,
                "offset {offset} is gone"
            );
        }
        Ok(())
    }

    /// Whether `start` is a valid log start offset, meaning that the records before it may have been deleted,
    /// compacted away, or destroyed by an injected fault. Retention cannot read the timestamps of destroyed records,
    /// so it may move past them before they expire.
    pub(crate) fn may_start_at(&self, start: i64) -> bool {
        let mut offsets = self.allowed.deletable..start;
        self.may_lack(offsets.clone()) || offsets.all(|offset| self.allowed.lost.contains(&offset))
    }

    /// Whether compaction may have removed every record among `offsets`.
    pub(crate) fn may_lack(&self, mut offsets: Range<i64>) -> bool {
        if offsets.is_empty() {
            return true;
        }
        let latest = self.latest_by_key();
        let is_dispensable =
            |offset| self.current().get(offset).is_some_and(|it| self.is_dispensable(offset, it, &latest));
        self.was_compacted && offsets.all(is_dispensable)
    }

    /// Whether the entry may legitimately be missing from what a consumer reads, because it is a transaction marker
    /// or compaction may have removed it.
    fn is_dispensable(&self, offset: i64, entry: &Entry, latest: &BTreeMap<u8, i64>) -> bool {
        let Content::Record { key, value } = entry.content else { return true };
        let is_obsolete = entry.is_aborted()
            || self.has_unknown_outcome(entry)
            || latest.get(&key).is_some_and(|latest| *latest > offset)
            || value.is_none() && offset < self.allowed.expirable;
        self.was_compacted && is_obsolete
    }

    /// Checks that a tombstone is removed only after all earlier values of its key.
    fn check_deleted_keys(&self, consumed: &Consumed) -> Checked {
        let mut last_read = BTreeMap::new();
        for offset in &consumed.committed {
            if let Content::Record { key, value } = consumed.records[offset] {
                last_read.insert(key, (*offset, value));
            }
        }

        for (key, latest) in self.latest_by_key() {
            let Some(&(offset, Some(_))) = last_read.get(&key) else { continue };
            let is_excused = latest >= consumed.last_stable_offset
                || consumed.records.contains_key(&latest)
                || self.is_unavailable(latest, consumed)
                || self.has_unknown_outcome(self.current().get(latest).unwrap());
            require!(
                offset >= latest || is_excused,
                DeletedKeyReturned,
                "key {key} has the value of offset {offset}, which offset {latest} deleted"
            );
        }
        Ok(())
    }

    /// The offset of each key's last committed record.
    fn latest_by_key(&self) -> BTreeMap<u8, i64> {
        let (history, committed) = (self.current(), self.allowed.committed);
        let mut latest = BTreeMap::new();
        for (offset, entry) in history.entries().take(committed as usize) {
            if let Content::Record { key, .. } = entry.content
                && !entry.is_aborted()
                && history.is_decided(entry, committed)
            {
                latest.insert(key, offset);
            }
        }
        latest
    }

    fn is_unavailable(&self, offset: i64, consumed: &Consumed) -> bool {
        consumed.unreadable.contains(&offset) || self.allowed.lost.contains(&offset)
    }

    /// Whether the marker of the entry's transaction may have been lost, in which case it may be treated as
    /// aborted.
    fn has_unknown_outcome(&self, entry: &Entry) -> bool {
        self.may_end_among(entry, &self.allowed.lost)
    }

    fn may_end_among(&self, entry: &Entry, offsets: &BTreeSet<i64>) -> bool {
        let Some(transaction) = entry.transaction else { return false };
        let first = offsets.range(transaction.first_offset..).next();
        first.is_some_and(|first| !self.current().is_decided(entry, *first))
    }
}
