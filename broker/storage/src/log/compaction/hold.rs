//! Stops compaction from removing tombstones and transaction markers while a log is being copied. Copying can take
//! longer than `delete.retention.ms`, so the copy could otherwise receive a record but miss the tombstone or marker
//! that applies to it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::log::read::LogReader;
use crate::log::read::view::Shared;

/// A guard: compactions planned while it exists keep tombstones and transaction markers past their delete horizon.
#[derive(Debug)]
pub(crate) struct TombstoneHold(Arc<Shared>);

impl LogReader {
    pub(crate) fn hold_tombstones(&self) -> TombstoneHold {
        self.0.tombstone_holds.fetch_add(1, Ordering::AcqRel);
        TombstoneHold(Arc::clone(&self.0))
    }
}

impl Drop for TombstoneHold {
    fn drop(&mut self) {
        self.0.tombstone_holds.fetch_sub(1, Ordering::AcqRel);
    }
}
