//! Transfers producer state from a log to a copy of it. The copied batches are not enough to rebuild that state,
//! because it also depends on records that were deleted or exist only in remote storage.

use wire::ids::Offset;

use super::Log;
use super::read::history::History;
use super::read::{LogReader, ReadError, aborted};
use super::state::producers::Producers;
use super::state::replay::State;
use crate::FileError;

impl LogReader {
    /// The producer state before the batch at `offset`.
    pub(crate) fn producers_at(&self, offset: Offset) -> Result<Producers, ReadError> {
        Ok(aborted::state_at(&self.0, offset)?.producers)
    }
}

impl Log {
    /// Prepares this empty log to receive a copy of another log from `offset` on. `source` is that log's history,
    /// and `producers` its producer state at that offset.
    pub(crate) fn begin_copy(
        &mut self,
        offset: Offset,
        source: &History,
        producers: &Producers,
        now_ms: i64,
    ) -> Result<(), FileError> {
        // An unfinished copy becomes the replica if the source is lost. If its log started at its first local record,
        // it would delete the remote ones as leader.
        if source.start < source.local_start.min(offset) {
            let mut epochs = source.epochs.clone();
            epochs.retain(|(_, start)| *start < offset);
            let remote = History { start: source.start, local_start: offset, end: offset, epochs };
            return self.continue_after(&remote, producers, now_ms);
        }
        if producers.iter().next().is_none() {
            return Ok(());
        }
        self.truncate_fully_and_start_at(offset, now_ms)?;
        self.producers = producers.clone();
        self.shared.write().transactions = State::of(producers.clone(), offset).transactions;
        self.save_producers(offset)?;
        self.sync_snapshot(offset)
    }

    /// Copies the in-memory producer state of `source`, of which this log is a complete copy. The copied
    /// batches would not suffice: compaction may have removed one that its producer still retries.
    pub(crate) fn inherit_producers(&mut self, source: &Self) {
        // If the source's producer state was rebuilt while some of its records were unreadable, that state may be
        // wrong. Keep this log's own state in that case.
        if source.shared.read().current_damage().0.iter().any(|damage| damage.taints_producers) {
            return;
        }
        self.producers = source.producers.clone();
        let transactions = source.shared.read().transactions.clone();
        self.shared.write().transactions = transactions;
        self.assert_invariants();
    }
}
