//! The transactions that hold back the last stable offset: those still open, and those that ended above the
//! high watermark.

use std::collections::BTreeMap;
use std::ops::Range;

use wire::ids::Offset;

use super::producers::Ended;
use crate::log::segment::transaction_index::AbortedTransaction;

/// Maps each transaction's first offset to the offset of its marker, once that is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Transactions(BTreeMap<Offset, Option<Offset>>);

impl Transactions {
    pub(crate) fn begin(&mut self, first_offset: Offset) {
        self.0.entry(first_offset).or_insert(None);
    }

    /// Ends a transaction, and returns its index entry if it was aborted.
    pub(crate) fn end(&mut self, ended: &Ended) -> Option<AbortedTransaction> {
        self.0.insert(ended.first_offset, Some(ended.marker_offset));
        let open = self.0.iter().find(|(_, marker)| marker.is_none());
        let last_stable_offset = open.map_or(ended.marker_offset.plus(1), |(first_offset, _)| *first_offset);
        (!ended.committed).then_some(AbortedTransaction {
            producer_id: ended.producer_id,
            first_offset: ended.first_offset,
            last_offset: ended.marker_offset,
            last_stable_offset,
        })
    }

    /// Ends a transaction without a marker.
    pub(crate) fn forget(&mut self, first_offset: Offset) {
        self.0.remove(&first_offset);
    }

    /// Replaces the transactions whose markers are among `offsets` with the ended transactions of `other`.
    pub(crate) fn replace_ended(&mut self, offsets: &Range<Offset>, other: &Self) {
        self.0.retain(|_, marker| marker.is_none_or(|marker| !offsets.contains(&marker)));
        for (first_offset, marker) in other.0.iter().filter(|(_, marker)| marker.is_some()) {
            self.0.entry(*first_offset).or_insert(*marker);
        }
    }

    /// The first offsets of the transactions that have no marker yet.
    pub(crate) fn open(&self) -> impl Iterator<Item = Offset> {
        self.0.iter().filter(|(_, marker)| marker.is_none()).map(|(first_offset, _)| *first_offset)
    }

    /// The first offset of the oldest transaction whose marker is written but not yet replicated, capped at the high
    /// watermark.
    pub(crate) fn first_unreplicated(&self, high_watermark: Offset) -> Offset {
        let unreplicated =
            self.0.iter().find(|(_, marker)| marker.is_some_and(|marker| marker >= high_watermark));
        unreplicated.map_or(high_watermark, |(first_offset, _)| high_watermark.min(*first_offset))
    }

    /// Forgets the ended transactions whose markers every in-sync replica has.
    pub(crate) fn replicated_up_to(&mut self, high_watermark: Offset) {
        self.0.retain(|_, marker| marker.is_none_or(|marker| marker >= high_watermark));
    }

    /// The first offset whose transaction is undecided, at most the high watermark.
    pub(crate) fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let unstable = self.0.iter().find(|(_, marker)| marker.is_none_or(|marker| marker >= high_watermark));
        unstable.map_or(high_watermark, |(first_offset, _)| high_watermark.min(*first_offset))
    }
}
