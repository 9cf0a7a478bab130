//! Finds out whether a compaction frees more than its new files take, before anything is written.

use std::ops::ControlFlow;
use std::sync::atomic::AtomicBool;

use super::transactions::Transactions;
use super::{Compaction, CompactionError, Extent, for_each_batch};
use crate::FileError;
use crate::log::{Examined, Log};

/// A compaction of a log in a saturated directory whose gain is not known yet.
#[derive(Debug)]
pub(crate) struct Trial {
    /// It includes the active segment.
    pub(super) plan: Compaction,
    pub(super) extent: Extent,
    /// The size of obsolete records from which compaction frees more than it takes.
    pub(super) gain_bytes_min: u64,
}

/// The result of a trial.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verdict {
    extent: Extent,
    examined: Examined,
    is_gain: bool,
}

impl Trial {
    /// Reads the log until it has found enough obsolete records.
    pub(crate) fn run(self, memory_bytes: usize, stop: &AtomicBool) -> Result<Verdict, CompactionError> {
        let Self { mut plan, extent, gain_bytes_min } = self;
        let examined = Examined { decided_end: plan.clean_end, end: plan.end_offset };
        plan.read_transactions(examined.end)?;
        let keys = plan.read_keys(memory_bytes, stop)?;
        // The keys that did not fit can be compared only after the others are compacted.
        if plan.end_offset < examined.end {
            return Ok(Verdict { extent, examined, is_gain: true });
        }

        let mut filter = plan.filter(&keys, Transactions::new(&plan.aborted, &plan.open));
        let mut gain_bytes = 0;
        for segment in &plan.segments {
            let earlier_bytes = gain_bytes;
            let mut read_bytes = 0;
            // What a backup shares is not freed.
            let mut kept_bytes = segment.shared_bytes()?;
            let found = for_each_batch(&plan.shared, segment, stop, |batch| {
                if batch.header.base_offset >= plan.end_offset {
                    return Ok(ControlFlow::Break(false));
                }
                read_bytes += batch.bytes.len() as u64;
                kept_bytes += filter.apply(batch).0.map_or(0, |kept| kept.len() as u64);
                gain_bytes = earlier_bytes + read_bytes.saturating_sub(kept_bytes);
                let is_gain = gain_bytes >= gain_bytes_min;
                Ok(if is_gain { ControlFlow::Break(true) } else { ControlFlow::Continue(()) })
            })?;
            if let ControlFlow::Break(is_gain) = found {
                return Ok(Verdict { extent, examined, is_gain });
            }
        }
        Ok(Verdict { extent, examined, is_gain: false })
    }
}

impl Log {
    /// Plans the compaction that a trial has found to free space, and rolls the active segment if it is part of it.
    /// Without a gain, the next trial waits for new records.
    pub(crate) fn plan_after_trial(
        &mut self,
        verdict: Verdict,
        now_ms: i64,
    ) -> Result<Option<Compaction>, FileError> {
        if !verdict.is_gain {
            self.examined = verdict.examined;
            return Ok(None);
        }
        // The leader epochs cannot be rebuilt from compacted batches.
        self.save_epochs()?;
        if verdict.examined.end > self.shared.read().active.base_offset {
            self.roll_to_free_space(now_ms)?;
        }
        self.plan(verdict.extent, now_ms)
    }
}
