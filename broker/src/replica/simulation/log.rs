//! A simulated log.

use metadata::controller::LogEnd;
use wire::ids::{LeaderEpoch, Offset};

/// A record's leader epoch and its unique value.
pub(super) type Record = (LeaderEpoch, u64);

/// A log, and where each epoch begins in it.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub(super) records: Vec<Record>,
    epochs: Vec<(LeaderEpoch, usize)>,
    pub(super) synced: usize,
    pub(super) high_watermark: usize,
}

impl Log {
    pub(super) fn end(&self) -> Offset {
        Offset(self.records.len() as i64)
    }

    pub(super) fn log_end(&self) -> LogEnd {
        self.records.last().map_or(LogEnd::EMPTY, |(epoch, _)| LogEnd { epoch: *epoch, offset: self.end() })
    }

    pub(super) fn sync(&mut self) {
        self.synced = self.records.len();
    }

    pub(super) fn begin_epoch(&mut self, epoch: LeaderEpoch, at: usize) {
        if self.epochs.last().is_none_or(|(last, _)| *last < epoch) {
            self.epochs.retain(|(_, start)| *start < at);
            self.epochs.push((epoch, at));
        }
    }

    pub(super) fn append(&mut self, record: Record) {
        self.begin_epoch(record.0, self.records.len());
        self.records.push(record);
    }

    pub(super) fn truncate(&mut self, end: usize) {
        self.records.truncate(end);
        self.epochs.retain(|(_, start)| *start < end);
        self.synced = self.synced.min(end);
        self.high_watermark = self.high_watermark.min(end);
    }

    pub(super) fn latest(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    /// The largest epoch up to `epoch`, and where it ends.
    pub(super) fn end_of(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, usize)> {
        if self.latest() == epoch {
            return Some((epoch, self.records.len()));
        }
        let next = self.epochs.iter().find(|(later, _)| *later > epoch)?;
        let floor = self.epochs.iter().rfind(|(earlier, _)| *earlier <= epoch);
        Some((floor.map_or(epoch, |(floor, _)| *floor), next.1))
    }
}
