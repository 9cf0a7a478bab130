//! Transfers producer state from a log to a copy of it. The copied batches are not enough to rebuild that state,
//! because it also depends on records that were deleted or exist only in remote storage.

use wire::ids::Offset;

use super::Log;
use super::read::history::History;
use super::read::{LogReader, ReadError, aborted};
use super::state::producers::Producers;
use super::state::replay::State;
use super::state::transactions::Transactions;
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

    /// The producers and their transactions at the end of the log; `None` if they were computed while some records were
    /// unreadable, and so may be wrong.
    pub(crate) fn producers_at_end(&self) -> Option<(Producers, Transactions)> {
        let view = self.shared.read();
        let is_tainted = view.current_damage().0.iter().any(|damage| damage.taints_producers);
        (!is_tainted).then(|| (self.producers.clone(), view.transactions.clone()))
    }

    /// Takes over the [producers](Self::producers_at_end) of the log of which this one is a complete copy. The copied
    /// batches would not suffice: compaction may have removed one that its producer still retries.
    pub(crate) fn inherit_producers(
        &mut self,
        (producers, transactions): &(Producers, Transactions),
        now_ms: i64,
    ) -> Result<(), FileError> {
        self.shared.write().transactions = transactions.clone();
        if self.producers != *producers {
            // Recovery begins with the snapshot at the start of a segment, so the state needs a new one.
            self.producers = producers.clone();
            self.snapshot = None;
            self.save_producers(self.reader().end_offset())?;
            self.roll(now_ms)?;
        }
        self.assert_invariants();
        Ok(())
    }
}
