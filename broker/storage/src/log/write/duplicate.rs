//! Detects that a batch is a producer's retry of an earlier append, without writing anything.

use wire::batch::BatchHeader;

use super::append::Appended;
use super::incoming::Incoming;
use crate::log::Log;

impl Log {
    /// The result of the earlier append that `incoming` repeats, if the log remembers one.
    pub(crate) fn find_duplicate(&self, incoming: &Incoming) -> Option<Appended> {
        let header = BatchHeader::parse(&incoming.batches).ok()?;
        // Do not report a duplicate if `incoming` holds several batches, because only the first is checked here.
        if header.size_bytes() != incoming.batches.len() {
            return None;
        }
        let (first_offset, last_offset) = self.producers.duplicate_of(&header)?;
        let append_time_ms = self.producers.duplicate_timestamp_ms(&header);
        Some(Appended {
            first_offset,
            last_offset,
            log_start_offset: self.reader().start_offset(),
            append_time_ms,
        })
    }
}
