//! The sources from which a repair fetches records: other replicas and remote storage.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use wire::ids::Offset;

use crate::ProducerSnapshot;

/// Controls how fast the search for a repair source's next readable offset speeds up. Each probe advances by the
/// distance searched so far divided by this value, and by at least one offset.
const STEP_DIVISOR: i64 = 64;

/// The result of fetching from a repair source (another replica or remote storage).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Supply {
    /// The source's batches, starting with the one that contains the requested offset, and its high watermark.
    Batches(Bytes, Offset),
    /// The offset is damaged at the source, or outside the source's log.
    Lacking,
    /// It is unknown whether the source has the offset.
    Unreachable,
}

/// The other copies of a log: replicas, or an object store.
pub trait Sources {
    /// The number of sources. Each is identified by its index.
    fn count(&self) -> usize;

    /// Fetches up to `max_bytes` from a source, starting at offset `from`. The first batch is returned even if it is
    /// larger.
    fn fetch(&mut self, source: usize, from: Offset, max_bytes: usize) -> impl Future<Output = Supply>;

    /// The producer state after the records before `offset`, if remote storage has a segment that ends there.
    fn producers_at(&mut self, offset: Offset) -> impl Future<Output = Option<ProducerSnapshot>>;
}

/// The repair sources, with a record of which are unreachable.
#[derive(Debug)]
pub(super) struct TrackedSources<S> {
    sources: S,
    pub(super) unreachable: BTreeSet<usize>,
}

impl<S: Sources> TrackedSources<S> {
    pub(super) const fn new(sources: S) -> Self {
        Self { sources, unreachable: BTreeSet::new() }
    }

    pub(super) fn indexes(&self) -> Range<usize> {
        0..self.sources.count()
    }

    pub(super) async fn producers_at(&mut self, offset: Offset) -> Option<ProducerSnapshot> {
        self.sources.producers_at(offset).await
    }

    /// Fetches a source's batches and high watermark. `None` if the source lacks the offset or is unreachable.
    pub(super) async fn fetch(
        &mut self,
        source: usize,
        from: Offset,
        max_bytes: usize,
    ) -> Option<(Bytes, Offset)> {
        if self.unreachable.contains(&source) {
            return None;
        }
        match self.sources.fetch(source, from, max_bytes).await {
            Supply::Batches(batches, committed) => return Some((batches, committed)),
            Supply::Lacking => {}
            Supply::Unreachable => drop(self.unreachable.insert(source)),
        }
        None
    }

    /// The first offset in `offsets` at which the source has a usable batch, or `offsets.end` if there is none.
    /// The source is known to lack `offsets.start`. `usable_from` returns a batch's base offset if it is usable.
    pub(super) async fn next_readable(
        &mut self,
        source: usize,
        offsets: Range<Offset>,
        usable_from: impl Fn(Bytes, Offset) -> Option<Offset>,
    ) -> Offset {
        let Range { start, end: mut available } = offsets;
        let mut lacking = start;
        while lacking.plus(1) < available && !self.unreachable.contains(&source) {
            let step = ((lacking.0 - start.0) / STEP_DIVISOR).max(1);
            let probe = lacking.plus(step.min((available.0 - lacking.0) / 2));
            let fetched = self.fetch(source, probe, 1).await;
            match fetched.and_then(|(batches, committed)| usable_from(batches, committed)) {
                Some(base) if start < base && base < available => available = base,
                // The batch includes `start`, which the source did not serve, so the source's log start offset must
                // be inside the batch. Count only the offsets from `probe` on as available.
                Some(base) if base <= start => available = probe,
                _ => lacking = probe,
            }
        }
        available
    }
}
