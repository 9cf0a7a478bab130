//! Gives a copy of a compacted log the leader epochs of its source.
//!
//! Compaction can remove an epoch's first batches, or all of them. With only the epochs of the remaining batches, a
//! copy that becomes leader would let a follower keep diverged records, or make it truncate committed ones.

use std::ops::Range;

use bytes::Bytes;
use wire::batch::{Batch, Batches};
use wire::ids::{LeaderEpoch, Offset};

use super::epochs::Epochs;
use super::{Log, LogReader};
use crate::FileError;

/// No query finds its start, because no epoch ends there. A log that has it need not know where it starts.
const FIRST_EPOCH: LeaderEpoch = LeaderEpoch(0);

/// Offsets without batches, after which the leader epoch is higher than before them. The source is asked where the
/// epochs in between start, from the last one backwards.
#[derive(Clone, Debug)]
pub struct EpochGap {
    offsets: Range<Offset>,
    /// `NONE` at the start of a log.
    before: LeaderEpoch,
    after: LeaderEpoch,
    /// The epoch whose start is to be found next.
    wanted: Option<LeaderEpoch>,
    /// The starts that were found, in descending order.
    starts: Vec<(LeaderEpoch, Offset)>,
}

impl EpochGap {
    /// The epoch whose end the source must report next, or `None` if the gap's epochs are known.
    #[must_use]
    pub fn query(&self) -> Option<LeaderEpoch> {
        self.wanted.map(|wanted| LeaderEpoch(wanted.0 - 1))
    }

    /// Takes the source's answer to [`query`](Self::query): its last epoch up to the queried one, and the end of that
    /// epoch. `None` if the source does not know them.
    pub fn answer(&mut self, found: Option<(LeaderEpoch, Offset)>) {
        let (Some(wanted), Some((earlier, start))) = (self.wanted.take(), found) else { return };
        // A source whose own epochs begin inside the gap gives the same offset for every earlier epoch.
        let is_new = match self.starts.last() {
            Some((_, later_start)) => start < *later_start,
            None => start <= self.offsets.end,
        };
        if !is_new {
            return;
        }

        self.starts.push((wanted, start.max(self.offsets.start)));
        if start <= self.offsets.start || earlier >= wanted || earlier <= self.before {
            return;
        }
        if earlier == FIRST_EPOCH {
            self.starts.push((earlier, self.offsets.start));
        } else {
            self.wanted = Some(earlier);
        }
    }
}

impl LogReader {
    /// The gaps that this log would get by appending `batches`, in which the leader epoch changes.
    pub(crate) fn epoch_gaps(&self, batches: &Bytes) -> Vec<EpochGap> {
        let mut end_offset = self.end_offset();
        let mut before = self.latest_epoch().unwrap_or(LeaderEpoch::NONE);
        let mut gaps = Vec::new();
        for header in Batches::new(batches.clone()).map_while(Result::ok).map(|batch| batch.header) {
            let after = header.leader_epoch;
            if header.base_offset > end_offset && after > before.max(FIRST_EPOCH) {
                let offsets = end_offset..header.base_offset;
                gaps.push(EpochGap { offsets, before, after, wanted: Some(after), starts: Vec::new() });
            }
            end_offset = header.next_offset();
            before = before.max(after);
        }
        gaps
    }

    /// Like [`epoch_gaps`](Self::epoch_gaps), with the answers of the local `source` of the batches.
    pub(crate) fn epoch_gaps_in(&self, source: &Self, batches: &Bytes) -> Vec<EpochGap> {
        let mut gaps = self.epoch_gaps(batches);
        for gap in &mut gaps {
            while let Some(epoch) = gap.query() {
                gap.answer(source.end_offset_for_epoch(epoch));
            }
        }
        gaps
    }
}

impl Epochs {
    /// Enters the epochs of `batches`, which follow `end_offset`, and those of the `gaps` before them. Returns whether
    /// that changed anything.
    pub(super) fn begin_all(&mut self, batches: &[Batch], mut end_offset: Offset, gaps: &[EpochGap]) -> bool {
        let mut is_changed = false;
        for header in batches.iter().map(|batch| &batch.header) {
            if let Ok(index) = gaps.binary_search_by_key(&header.base_offset, |gap| gap.offsets.end)
                && let Some(gap) = gaps.get(index)
                && (gap.offsets.start, gap.after) == (end_offset, header.leader_epoch)
            {
                for (epoch, start) in gap.starts.iter().rev() {
                    is_changed |= self.begin(*epoch, *start);
                }
            }
            is_changed |= self.begin(header.leader_epoch, header.base_offset);
            end_offset = header.next_offset();
        }
        is_changed
    }
}

impl Log {
    /// Saves the epochs that the log will have with `batches` after `end_offset`, because recovery cannot rebuild
    /// those of the `gaps`. If a crash comes first, recovery drops the epochs beyond the log's end.
    pub(super) fn save_epochs_ahead(
        &mut self,
        batches: &[Batch],
        end_offset: Offset,
        gaps: &[EpochGap],
    ) -> Result<(), FileError> {
        if gaps.is_empty() {
            return Ok(());
        }
        let mut epochs = self.shared.read().epochs.clone();
        epochs.begin_all(batches, end_offset, gaps);
        // The append may fail.
        self.epochs_changed = true;
        epochs.save(&self.dir)
    }
}
