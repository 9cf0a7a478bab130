//! Checks `leader-epoch-checkpoint` against the batches, and rebuilds it from them.

use std::ops::Range;
use std::sync::Arc;

use wire::batch::BatchHeader;
use wire::ids::{LeaderEpoch, Offset};

use crate::FileError;
use crate::log::epochs::Epochs;
use crate::log::segment::Segment;
use crate::log::segment::batches::{BatchIter, Entry};

/// Consecutive batches of one epoch.
#[derive(Debug)]
struct Run {
    epoch: LeaderEpoch,
    offsets: Range<Offset>,
    is_single: bool,
}

/// The epochs that a sequence of batches carries.
#[derive(Debug, Default)]
pub(crate) struct EpochRuns(Vec<Run>);

impl EpochRuns {
    pub(crate) fn add(&mut self, header: &BatchHeader) {
        let epoch = header.leader_epoch;
        let offsets = header.base_offset..header.next_offset();
        match self.0.last_mut() {
            Some(run) if run.epoch == epoch => (run.offsets.end, run.is_single) = (offsets.end, false),
            _ => self.0.push(Run { epoch, offsets, is_single: true }),
        }
    }

    pub(crate) fn last(&self) -> Option<LeaderEpoch> {
        self.0.last().map(|run| run.epoch)
    }

    /// Updates `epochs` to match the leader epochs seen in the batches. A lone batch whose epoch is out of order is
    /// treated as corrupt and skipped. Returns the offsets and epochs of the skipped batches.
    pub(crate) fn apply(&self, epochs: &mut Epochs) -> Vec<(Range<Offset>, LeaderEpoch)> {
        let Some(first) = epochs.starts().next().filter(|first| self.begins_before(*first)) else {
            return self.confirm_from(Offset(0), epochs);
        };

        // The stored epochs begin at the log start offset, so earlier batches do not contradict them. They must stay,
        // because they alone tell which records of another replica belong into a damaged range.
        let mut rebuilt = Epochs::default();
        let mut damaged = self.confirm_from(Offset(0), &mut rebuilt);
        damaged.retain(|(offsets, _)| offsets.end <= first);
        damaged.extend(self.confirm_from(first, epochs));
        match epochs.epoch_at(first) {
            Some(listed) if rebuilt.epoch_at(first.plus(-1)) <= Some(listed) => {
                // The log start offset may have gone back in a crash. A damaged range that this exposes gets the later
                // of the epochs around it, since an earlier leader may have had other records there.
                let earlier =
                    rebuilt.entries().map(|(epoch, start)| (epoch.min(listed), self.end_before(start)));
                epochs.prepend(&earlier.collect::<Vec<_>>(), first);
            }
            _ => *epochs = rebuilt,
        }
        damaged
    }

    fn begins_before(&self, offset: Offset) -> bool {
        self.0.first().is_some_and(|run| run.offsets.start < offset)
    }

    /// The end of the last run before `offset`, or `offset` if there is none.
    fn end_before(&self, offset: Offset) -> Offset {
        self.0.iter().map(|run| run.offsets.end).rfind(|end| *end <= offset).unwrap_or(offset)
    }

    /// Like [`apply`](Self::apply), but ignores the offsets before `from`.
    fn confirm_from(&self, from: Offset, epochs: &mut Epochs) -> Vec<(Range<Offset>, LeaderEpoch)> {
        let mut damaged = Vec::new();
        let mut before = self.0.first().and_then(|run| epochs.epoch_at(run.offsets.start.plus(-1)));
        for (index, run) in self.0.iter().enumerate().filter(|(_, run)| run.offsets.end > from) {
            let start = run.offsets.start.max(from);
            let after = self.0.get(index + 1).map(|run| run.epoch).filter(|after| Some(*after) >= before);
            let listed = epochs.epoch_at(start);
            let is_odd = Some(run.epoch) < before
                || after.is_some_and(|after| after < run.epoch)
                || listed.is_some() && run.epoch < LeaderEpoch::NONE;
            if !run.is_single || !is_odd || listed == Some(run.epoch) {
                epochs.confirm(run.epoch, start, run.offsets.end);
                before = Some(run.epoch);
                continue;
            }
            if let (None, Some(after)) = (listed, after) {
                epochs.begin(after, start);
            }
            damaged.push((run.offsets.clone(), run.epoch));
        }
        damaged
    }

    /// Puts the epochs of repaired batches into `epochs`, and keeps those of later records.
    pub(crate) fn splice(&self, epochs: &mut Epochs) {
        let Some(end) = self.0.last().map(|run| run.offsets.end) else { return };
        let before = epochs.clone();
        self.0.iter().for_each(|run| epochs.confirm(run.epoch, run.offsets.start, run.offsets.end));
        for offset in [end].into_iter().chain(before.starts().filter(|start| *start > end)) {
            if let Some(epoch) = before.epoch_at(offset).filter(|epoch| Some(*epoch) > epochs.latest()) {
                epochs.begin(epoch, offset);
            }
        }
    }
}

/// Rebuilds `epochs` if the batches at either end of the log, or around a change of epoch, contradict them.
pub(crate) fn verify(
    epochs: &mut Epochs,
    segments: &[Arc<Segment>],
    log: Range<Offset>,
) -> Result<(), FileError> {
    let changes = epochs.starts().chain([log.start, log.end]).flat_map(|offset| [offset.plus(-1), offset]);
    let probes: std::collections::BTreeSet<_> = changes.filter(|offset| log.contains(offset)).collect();
    for offset in probes {
        let Some(segment) = segments.iter().rfind(|segment| segment.base_offset <= offset) else { continue };
        if let Some(header) = header_from(segment, offset)?
            && epochs.epoch_at(offset.max(header.base_offset)).unwrap_or(LeaderEpoch::NONE)
                != header.leader_epoch
        {
            let directory = segment.log.folder().display();
            // A saturated directory does not create the file.
            if epochs.latest().is_some() {
                tracing::warn!(%directory, %offset, "leader-epoch-checkpoint does not match the log and is rebuilt");
            }
            return rebuild(epochs, segments);
        }
    }
    Ok(())
}

fn header_from(segment: &Segment, offset: Offset) -> Result<Option<BatchHeader>, FileError> {
    let bounds = segment.bounds();
    segment.log.with(|file| {
        for entry in segment.batches_from(file, &bounds, offset)? {
            if let Entry::Batch(_, batch) = entry?
                && batch.header.last_offset() >= offset
            {
                return Ok(Some(batch.header));
            }
        }
        Ok(None)
    })
}

fn rebuild(epochs: &mut Epochs, segments: &[Arc<Segment>]) -> Result<(), FileError> {
    let mut runs = EpochRuns::default();
    for segment in segments {
        segment.log.with(|file| {
            for entry in BatchIter::new(file, &segment.bounds()) {
                if let Entry::Batch(_, batch) = entry? {
                    runs.add(&batch.header);
                }
            }
            Ok(())
        })?;
    }
    runs.apply(epochs);
    Ok(())
}
