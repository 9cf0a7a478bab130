//! The memory for records that are read for a response. It is reserved before the read.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::admission::Admission;

/// A part of the node's memory for responses. It is released on drop.
#[derive(Debug)]
pub(crate) struct ReadMemory {
    admission: Arc<Admission>,
    /// Nothing is granted once the node's responses take this much.
    ceiling_bytes: usize,
    bytes: AtomicUsize,
}

impl ReadMemory {
    /// The size of a read that needs no reservation, if it is the first of its response. Every reader therefore
    /// makes progress.
    pub(crate) const FIRST_READ_BYTES: usize = 64 << 10;

    /// For the records of one response. A quarter of the memory is left, so that other requests need not wait.
    pub(crate) fn for_records(admission: &Arc<Admission>) -> Self {
        Self::new(admission, admission.response_bytes_max() / 4 * 3)
    }

    /// For the buffers through which one response is sent. Slow clients hold these for long, so they get less.
    pub(super) fn for_buffers(admission: &Arc<Admission>) -> Self {
        Self::new(admission, admission.response_bytes_max() / 2)
    }

    fn new(admission: &Arc<Admission>, ceiling_bytes: usize) -> Self {
        Self { admission: Arc::clone(admission), ceiling_bytes, bytes: AtomicUsize::new(0) }
    }

    /// Reserves up to `wanted_bytes`, and returns how many. It takes at most half of what is free.
    pub(crate) fn reserve(&self, wanted_bytes: usize) -> usize {
        let free_bytes = self.ceiling_bytes.saturating_sub(self.admission.response_bytes());
        let granted_bytes = wanted_bytes.min(free_bytes / 2);
        self.settle(0, granted_bytes);
        granted_bytes
    }

    /// Replaces a reservation with what the read has kept in memory.
    pub(crate) fn settle(&self, granted_bytes: usize, used_bytes: usize) {
        if used_bytes > granted_bytes {
            self.bytes.fetch_add(used_bytes - granted_bytes, Ordering::Relaxed);
            self.admission.hold_response(used_bytes - granted_bytes);
        } else if used_bytes < granted_bytes {
            self.bytes.fetch_sub(granted_bytes - used_bytes, Ordering::Relaxed);
            self.admission.release_response(granted_bytes - used_bytes);
        }
    }

    /// Releases everything, after the records were dropped.
    pub(crate) fn clear(&self) {
        self.settle(self.bytes.load(Ordering::Relaxed), 0);
    }
}

impl Drop for ReadMemory {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::Limits;

    #[test]
    fn any_number_of_readers_leave_room_for_other_responses() {
        let admission = Admission::new(Limits { queued_bytes_max: 32 << 20, ..Limits::default() });
        let readers = Vec::from_iter((0..1000).map(|_| ReadMemory::for_records(&admission)));
        let granted = Vec::from_iter(readers.iter().map(|reader| reader.reserve(1 << 20)));
        assert_eq!((granted[0], granted[999]), (1 << 20, 0));
        assert_eq!(admission.queued_bytes(), granted.iter().sum::<usize>());
        assert!(admission.is_short_of_response_memory() && !admission.is_full_of_responses());

        readers[0].settle(granted[0], 0);
        assert!(readers[999].reserve(1 << 20) >= 500_000);
        drop(readers);
        assert_eq!(admission.queued_bytes(), 0);
    }
}
