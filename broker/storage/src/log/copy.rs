//! Gives the copy of a log the producer state that does not follow from the copied batches: that of records
//! which were deleted or offloaded, and each producer's earlier batches.

use wire::ids::Offset;

use super::Log;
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
    /// Makes an empty copy begin at `offset`, with the `producers` that its source has there.
    pub(crate) fn begin_copy(
        &mut self,
        offset: Offset,
        producers: &Producers,
        now_ms: i64,
    ) -> Result<(), FileError> {
        if producers.iter().next().is_none() {
            return Ok(());
        }
        self.truncate_fully_and_start_at(offset, now_ms)?;
        self.producers = producers.clone();
        self.shared.write().transactions = State::of(producers.clone(), offset).transactions;
        self.save_producers(offset)?;
        self.sync_snapshot(offset)
    }

    /// Takes over the state of `source`, of which this log is a complete copy. A snapshot has only each
    /// producer's last batch, and those before it may be sent again.
    pub(crate) fn inherit_producers(&mut self, source: &Self) {
        // The source lacks the state of records that were damaged after they were copied.
        if source.shared.read().current_damage().0.iter().any(|damage| damage.taints_producers) {
            return;
        }
        self.producers = source.producers.clone();
        let transactions = source.shared.read().transactions.clone();
        self.shared.write().transactions = transactions;
        self.assert_invariants();
    }
}
