//! Remembers the large reads whose CRCs were checked very recently. This lets several consumers of the same batches
//! share one check, and lets a fast consumer's next batches be checked before its fetch arrives.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use parking_lot::Mutex;
use wire::ids::Offset;

use super::recent_appends::TRUSTED;
use super::segment_view::SegmentView;
use crate::log::segment::Segment;

/// The most reads that one log remembers.
const READS_MAX: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct VerifiedReads(Mutex<VecDeque<Arc<Read>>>);

/// A read that consumers can share, identified by all the inputs that determine its result.
#[derive(Debug)]
pub(crate) struct Read {
    /// Weak, so that a deleted segment's files are closed.
    segment: Weak<Segment>,
    cuts: u64,
    from: Offset,
    pub(crate) max_bytes: usize,
    began: Instant,
    /// The result, which the first reader sets while concurrent readers wait. It is `None` if it cannot be shared,
    /// for example because the read reached the end of the available batches.
    pub(crate) found: OnceLock<Option<Found>>,
    /// Whether this read starts where a recent read ended, and no read-ahead has been started for it yet.
    may_read_ahead: AtomicBool,
}

/// The location in the segment file of the batches that a read returned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Found {
    pub(crate) position: u64,
    pub(crate) size_bytes: usize,
    pub(crate) next_offset: Offset,
    pub(crate) transactional_end: Option<Offset>,
}

impl VerifiedReads {
    /// Returns an identical read that began within [`TRUSTED`], so that its result is shared, or else registers a
    /// new read.
    pub(crate) fn join(&self, view: &SegmentView, from: Offset, max_bytes: usize, now: Instant) -> Arc<Read> {
        let mut reads = self.0.lock();
        let segment = Arc::downgrade(&view.segment);
        reads.retain(|read| now < read.began + TRUSTED);
        let is_same = |read: &&Arc<Read>| {
            (read.from, read.max_bytes, read.cuts) == (from, max_bytes, view.cuts)
                && read.segment.ptr_eq(&segment)
        };
        if let Some(read) = reads.iter().find(is_same) {
            return Arc::clone(read);
        }
        let may_read_ahead = reads.iter().any(|read| read.next_offset() == Some(from)).into();
        let found = OnceLock::new();
        let read =
            Arc::new(Read { segment, cuts: view.cuts, from, max_bytes, began: now, found, may_read_ahead });
        if reads.len() == READS_MAX {
            reads.pop_front();
        }
        reads.push_back(Arc::clone(&read));
        read
    }
}

impl Read {
    fn next_offset(&self) -> Option<Offset> {
        Some(self.found.get()?.as_ref()?.next_offset)
    }

    /// Returns the offset from which to prefetch and verify the next batches. Only the first caller gets it, so that
    /// the work is done once. Returns `None` for a slow consumer, because the verified result would expire before its
    /// next fetch.
    pub(crate) fn claim_read_ahead(&self) -> Option<Offset> {
        self.next_offset().filter(|_| self.may_read_ahead.swap(false, Ordering::Relaxed))
    }
}
