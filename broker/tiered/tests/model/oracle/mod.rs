//! The test oracle: an in-memory model of the records that were written, and of which may legitimately be missing.

mod consumer;
mod history;

use std::collections::{BTreeMap, BTreeSet};

use wire::ids::LeaderEpoch;

pub(crate) use consumer::Consumed;
pub(crate) use history::{Content, Entry, History, SentBatch, Transaction};

/// Describes which records may legitimately be missing from a log. A single-replica partition starts a new log when
/// its disk is removed, so the old log and the new log each have their own allowances.
#[derive(Clone, Debug, Default)]
pub(crate) struct Allowances {
    /// The highest high watermark so far.
    pub(crate) committed: i64,
    /// Retention or an operator may have deleted the records before this offset.
    pub(crate) deletable: i64,
    /// The tombstones before this offset may be older than `delete.retention.ms`.
    pub(crate) expirable: i64,
    /// The offsets that at some point had no intact copy because of injected faults.
    pub(crate) lost: BTreeSet<i64>,
    /// The offsets dropped by `--drop-damaged --force`. A transaction whose marker was dropped may take the
    /// outcome of its producer's next transaction.
    pub(crate) forced: BTreeSet<i64>,
}

#[derive(Debug)]
pub(crate) struct Oracle {
    /// The log of each epoch's leader. Every replica has a prefix of one of them.
    histories: BTreeMap<LeaderEpoch, History>,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) allowed: Allowances,
    /// Whether the topic is compacted, or ever was.
    pub(crate) was_compacted: bool,
}

impl Oracle {
    pub(crate) fn new() -> Self {
        let epoch = LeaderEpoch::NONE;
        let histories = BTreeMap::from([(epoch, History::default())]);
        Self { histories, epoch, allowed: Allowances::default(), was_compacted: false }
    }

    /// The log of the latest leader.
    pub(crate) fn current(&self) -> &History {
        self.history(self.epoch)
    }

    pub(crate) fn history(&self, epoch: LeaderEpoch) -> &History {
        &self.histories[&epoch]
    }

    pub(crate) fn append(&mut self, entries: Vec<Entry>) {
        self.histories.get_mut(&self.epoch).unwrap().extend(entries);
    }

    /// Starts a new leader epoch. The new leader's log is the log of epoch `followed`, truncated to `end`.
    pub(crate) fn begin_epoch(&mut self, followed: LeaderEpoch, end: i64) {
        let history = self.history(followed).prefix(end);
        self.epoch = LeaderEpoch(self.epoch.0 + 1);
        self.histories.insert(self.epoch, history);
        self.allowed.lost.retain(|offset| *offset < end);
    }

    pub(crate) fn allow_deletion_before(&mut self, offset: i64) {
        self.allowed.deletable = self.allowed.deletable.max(offset);
    }

    /// Whether the log of leader epoch `followed` has the current leader's record at `offset`.
    pub(crate) fn agrees_at(&self, followed: LeaderEpoch, offset: i64) -> bool {
        let epoch_in = |history: &History| history.get(offset).map(|entry| entry.epoch);
        epoch_in(self.history(followed)).is_some_and(|epoch| Some(epoch) == epoch_in(self.current()))
    }

    /// Whether a lost batch or marker may have made the logs forget the state of a producer.
    pub(crate) fn may_have_forgotten(&self, producer: usize) -> bool {
        let mut lost = self.allowed.lost.iter().filter_map(|offset| self.current().get(*offset));
        lost.any(|entry| entry.producer == producer)
    }
}
