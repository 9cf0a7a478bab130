//! The committed offsets that each group may have.

use std::collections::BTreeMap;

use super::{Kind, Validity, report};
use crate::os::clock;

/// A group, and a partition of one of the plan's topics.
pub(crate) type Key = (String, usize, usize);

/// A commit, or with `None` a deletion.
#[derive(Clone, Copy, Debug)]
struct Write {
    offset: Option<i64>,
    sent_ms: u64,
    wall_ms: i64,
    acknowledged_ms: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Offsets {
    pub(crate) validity: Validity,
    /// Each key has one writer, which waits for one response before it sends the next request.
    writes: BTreeMap<Key, Vec<Write>>,
    /// Offsets that were committed before this wall-clock time may have expired.
    pub(crate) expired_before_ms: i64,
}

impl Offsets {
    pub(crate) fn keys(&self) -> Vec<Key> {
        self.writes.keys().cloned().collect()
    }

    pub(crate) fn on_sent(&mut self, key: &Key, offset: Option<i64>) {
        let write =
            Write { offset, sent_ms: clock::now_ms(), wall_ms: clock::wall_ms(), acknowledged_ms: None };
        self.writes.entry(key.clone()).or_default().push(write);
    }

    pub(crate) fn on_acknowledged(&mut self, key: &Key) {
        if let Some(last) = self.writes.get_mut(key).and_then(|writes| writes.last_mut()) {
            last.acknowledged_ms = Some(clock::now_ms());
        }
    }

    /// The cluster has returned to snapshots from `time_ms` on, so any later write may be undone.
    pub(crate) fn on_restore(&mut self, time_ms: u64) {
        for write in self.writes.values_mut().flatten() {
            write.acknowledged_ms.take_if(|acknowledged_ms| *acknowledged_ms >= time_ms);
        }
    }

    pub(crate) fn may_have_expired(&self, key: &Key) -> bool {
        self.writes.get(key).into_iter().flatten().any(|write| write.wall_ms < self.expired_before_ms)
    }

    /// Checks a fetched offset. A write without a response may take effect at any later time.
    pub(crate) fn on_fetched(&self, key: &Key, offset: Option<i64>) {
        let writes = self.writes.get(key).map_or(&[][..], Vec::as_slice);
        let Some(last) = writes.iter().rfind(|write| write.acknowledged_ms.is_some()) else { return };
        let is_possible = |write: &Write| {
            write.offset == offset || (offset.is_none() && write.wall_ms < self.expired_before_ms)
        };
        let is_unknown = |write: &&Write| write.acknowledged_ms.is_none();
        if self.validity.covers(last.sent_ms)
            && !is_possible(last)
            && !writes.iter().filter(is_unknown).any(is_possible)
        {
            let (group, topic, partition) = key;
            let detail = format!("{group:.20} has {offset:?} for topic{topic}-{partition}, after {last:?}");
            report(Kind::OffsetWentBack, detail);
        }
    }
}
