//! The remote segments of one partition, and the parts of them that belong to a given log. No I/O.
//!
//! Segments may overlap, and may come from leaders whose records were truncated later. A remote record is valid for a
//! local log only if its offset has the same leader epoch in the remote segment and in that log.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;

use storage::History;
use wire::ids::{LeaderEpoch, Offset};

use crate::layout::{Segment, UploadId};

#[derive(Debug, Default)]
pub(crate) struct Catalog {
    segments: BTreeSet<Segment>,
    /// The segments, grouped by the number of offsets that they cover, rounded up to a [power of two](length_class).
    /// A lookup by offset searches each group only as far as a segment of that length can reach, so one long segment
    /// does not slow down the search among the short ones.
    by_length: BTreeMap<u32, BTreeSet<Segment>>,
    size_bytes: u64,
    /// The leader epochs of each segment that may partly diverge from the local log. They are read from the segment's
    /// manifest.
    epochs: HashMap<UploadId, Vec<(LeaderEpoch, Offset)>>,
    /// Segments with an object missing from the store. Their records do not count as uploaded.
    broken: HashSet<UploadId>,
    /// The highest leader epoch of any segment or upload that has been in the catalog.
    pub(crate) latest_epoch: Option<LeaderEpoch>,
    /// The log start offset recorded in the store's `start` object.
    pub(crate) recorded_start: Option<Offset>,
}

/// The range of a remote segment whose leader epochs match the local log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) segment: Segment,
    pub(crate) offsets: Range<Offset>,
}

impl Span {
    /// Estimates the span's size from its share of the segment's offsets.
    pub(crate) fn size_bytes(&self) -> u64 {
        let count = |base: Offset, end: Offset| u128::from(end.0.abs_diff(base.0));
        let own = count(self.offsets.start, self.offsets.end);
        let all = count(self.segment.base, self.segment.end);
        (u128::from(self.segment.size_bytes) * own).checked_div(all).unwrap_or(0) as u64
    }
}

fn length_class(segment: &Segment) -> u32 {
    u64::BITS - segment.end.0.abs_diff(segment.base.0).leading_zeros()
}

/// The highest possible end offset of a segment that starts at or before `base` and covers at most `2^class` offsets.
fn last_end(base: Offset, class: u32) -> Offset {
    Offset(base.0.saturating_add(2_i64.saturating_pow(class)))
}

fn ending_from(segments: &BTreeSet<Segment>, end: Offset) -> impl DoubleEndedIterator<Item = &Segment> {
    segments.range(Segment { end, base: Offset(i64::MIN), ..Segment::default() }..)
}

impl Catalog {
    pub(crate) fn insert(&mut self, segment: Segment) {
        if self.segments.insert(segment) {
            self.latest_epoch = self.latest_epoch.max(Some(segment.last_epoch.max(segment.id.epoch)));
            self.by_length.entry(length_class(&segment)).or_default().insert(segment);
            self.size_bytes = self.size_bytes.saturating_add(segment.size_bytes);
        }
    }

    pub(crate) fn remove(&mut self, segment: &Segment) {
        if self.segments.remove(segment) {
            self.by_length.entry(length_class(segment)).or_default().remove(segment);
            self.size_bytes = self.size_bytes.saturating_sub(segment.size_bytes);
            self.epochs.remove(&segment.id);
            self.broken.remove(&segment.id);
        }
    }

    pub(crate) fn set_epochs(&mut self, segment: &Segment, epochs: Vec<(LeaderEpoch, Offset)>) {
        self.epochs.insert(segment.id, epochs);
    }

    pub(crate) fn mark_broken(&mut self, segment: &Segment) {
        self.broken.insert(segment.id);
    }

    pub(crate) fn count(&self) -> usize {
        self.segments.len()
    }

    pub(crate) const fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// The segments that end at `end` or later, ordered by end offset.
    pub(crate) fn ending_from(&self, end: Offset) -> impl DoubleEndedIterator<Item = &Segment> {
        ending_from(&self.segments, end)
    }

    /// The segments that contain `offset`, including divergent segments, ordered by end offset.
    pub(crate) fn holding(&self, offset: Offset) -> impl Iterator<Item = &Segment> {
        let near = self.by_length.iter().flat_map(|(class, segments)| {
            let limit = last_end(offset, *class);
            ending_from(segments, offset.plus(1)).take_while(move |segment| segment.end <= limit)
        });
        let mut holding: Vec<_> = near.filter(|segment| segment.base <= offset).collect();
        holding.sort_unstable();
        holding.into_iter()
    }

    /// Returns the remote segments that may match the local log's `history` only in part, and whose leader epochs are
    /// not loaded yet. The caller must read their manifests to find where each diverges.
    pub(crate) fn doubtful(&self, history: &History) -> Vec<Segment> {
        let is_doubtful = |segment: &&Segment| {
            segment.base < history.end
                && !history.ends_with(segment.end, segment.last_epoch)
                && !self.epochs.contains_key(&segment.id)
        };
        self.ending_from(history.start.plus(1)).filter(is_doubtful).copied().collect()
    }

    fn valid_end(&self, segment: &Segment, history: &History) -> Offset {
        if history.ends_with(segment.end, segment.last_epoch) {
            return segment.end;
        }
        let base = segment.base.max(history.start);
        let end = segment.end.min(history.end);
        let Some(epochs) = self.epochs.get(&segment.id).filter(|epochs| !epochs.is_empty()) else {
            return segment.base;
        };
        let theirs = History { epochs: epochs.clone(), ..History::default() };
        let changes = history.epochs.iter().chain(epochs).map(|(_, start)| *start).chain([base]);
        let differing =
            changes.filter(|at| (base..end).contains(at) && theirs.epoch_at(*at) != history.epoch_at(*at));
        differing.min().unwrap_or(end)
    }

    /// Finds the remote copies of the records at `offset`. For each segment that holds it, returns the span from
    /// `offset` to where the segment ends or diverges from the local log's `history`. Intact segments come first, and
    /// then longer spans before shorter ones.
    pub(crate) fn copies(&self, offset: Offset, history: &History) -> Vec<Span> {
        let span =
            |segment: &Segment| Span { segment: *segment, offsets: offset..self.valid_end(segment, history) };
        let mut copies: Vec<_> = self.holding(offset).map(span).filter(|it| !it.offsets.is_empty()).collect();
        debug_assert!(
            copies.iter().all(|span| span.offsets.end <= span.segment.end.min(history.end)),
            "a copy is valid beyond its segment or the log"
        );
        copies.sort_by_key(|span| (self.is_broken(&span.segment), std::cmp::Reverse(span.offsets.end)));
        copies
    }

    pub(crate) fn is_broken(&self, segment: &Segment) -> bool {
        self.broken.contains(&segment.id)
    }

    /// Iterates over non-overlapping spans of intact remote segments, starting at `from` and skipping gaps.
    pub(crate) fn spans<'a>(&'a self, mut from: Offset, history: &'a History) -> impl Iterator<Item = Span> {
        std::iter::from_fn(move || {
            loop {
                let best = self.copies(from, history).into_iter().next();
                if let Some(span) = best.filter(|span| !self.is_broken(&span.segment)) {
                    from = span.offsets.end;
                    return Some(span);
                }
                from = self.next_base(from)?;
            }
        })
    }

    fn next_base(&self, after: Offset) -> Option<Offset> {
        let first_base = |(class, segments): (&u32, &BTreeSet<Segment>)| {
            let mut later =
                ending_from(segments, after.plus(1)).filter(|segment| segment.base > after).peekable();
            let limit = last_end(later.peek()?.base, *class);
            later.take_while(|segment| segment.end <= limit).map(|segment| segment.base).min()
        };
        self.by_length.iter().filter_map(first_base).min()
    }

    /// Iterates over spans of intact remote segments, starting at `from` and stopping at the first gap.
    pub(crate) fn contiguous<'a>(
        &'a self,
        mut from: Offset,
        history: &'a History,
    ) -> impl Iterator<Item = Span> {
        self.spans(from, history)
            .take_while(move |span| std::mem::replace(&mut from, span.offsets.end) == span.offsets.start)
    }

    /// Returns the first offset at or after `from` that is not in an intact remote segment.
    pub(crate) fn copied_end(&self, from: Offset, history: &History) -> Offset {
        self.contiguous(from, history).last().map_or(from, |span| span.offsets.end)
    }

    /// Whether an intact remote segment ends at an offset within the local log. A new follower needs such a segment:
    /// it loads the producer state stored with the segment, and fetches the later records from the leader.
    pub(crate) fn has_restart_point(&self, history: &History) -> bool {
        self.ending_from(history.local_start)
            .any(|segment| history.ends_with(segment.end, segment.last_epoch) && !self.is_broken(segment))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A segment with 10 bytes per record, whose max timestamp equals its end offset.
    pub(crate) fn segment(base: i64, end: i64, last_epoch: i32) -> Segment {
        let id = UploadId::new(LeaderEpoch(last_epoch));
        let size_bytes = 10 * base.abs_diff(end);
        Segment {
            end: Offset(end),
            base: Offset(base),
            last_epoch: LeaderEpoch(last_epoch),
            latest_ms: end,
            size_bytes,
            id,
        }
    }

    pub(crate) fn catalog(segments: &[Segment]) -> Catalog {
        let mut catalog = Catalog::default();
        segments.iter().for_each(|segment| catalog.insert(*segment));
        catalog
    }

    fn epochs(entries: &[(i32, i64)]) -> Vec<(LeaderEpoch, Offset)> {
        entries.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect()
    }

    pub(crate) fn history(local_start: i64, end: i64, entries: &[(i32, i64)]) -> History {
        History {
            start: Offset(0),
            local_start: Offset(local_start),
            end: Offset(end),
            epochs: epochs(entries),
        }
    }

    fn spans(catalog: &Catalog, history: &History) -> Vec<(i64, i64)> {
        catalog.spans(Offset(0), history).map(|span| (span.offsets.start.0, span.offsets.end.0)).collect()
    }

    #[test]
    fn overlapping_copies_count_once_and_a_gap_ends_the_copied_range() {
        let catalog =
            catalog(&[segment(0, 10, 1), segment(0, 15, 1), segment(10, 20, 1), segment(30, 40, 1)]);
        let history = history(0, 50, &[(1, 0)]);
        assert_eq!(spans(&catalog, &history), [(0, 15), (15, 20), (30, 40)]);
        assert_eq!(catalog.spans(Offset(0), &history).map(|span| span.size_bytes()).sum::<u64>(), 300);
        assert_eq!([0, 25, 30].map(|from| catalog.copied_end(Offset(from), &history).0), [20, 25, 40]);
    }

    #[test]
    fn a_segment_of_a_truncated_leader_is_valid_up_to_the_divergence() {
        let old = segment(0, 150, 1);
        let new = segment(120, 200, 2);
        let mut catalog = catalog(&[old, new]);
        let history = history(100, 200, &[(1, 0), (2, 120)]);
        assert_eq!((catalog.doubtful(&history), spans(&catalog, &history)), (vec![old], vec![(120, 200)]));
        catalog.set_epochs(&old, epochs(&[(1, 0)]));
        assert_eq!(
            (catalog.doubtful(&history), spans(&catalog, &history)),
            (vec![], vec![(0, 120), (120, 200)])
        );
        assert_eq!(
            catalog.copies(Offset(130), &history).iter().map(|it| it.segment).collect::<Vec<_>>(),
            [new]
        );
    }

    #[test]
    fn a_segment_is_valid_only_up_to_the_end_of_a_lagging_log() {
        let whole = segment(0, 100, 1);
        let mut catalog = catalog(&[whole]);
        let history = history(60, 60, &[(1, 0)]);
        catalog.set_epochs(&whole, epochs(&[(1, 0)]));
        assert_eq!(spans(&catalog, &history), [(0, 60)]);
        assert!(!catalog.has_restart_point(&history));
        catalog.insert(segment(60, 60, 1));
        assert!(catalog.has_restart_point(&history));
    }

    #[test]
    fn a_broken_segment_is_no_copy_but_is_still_tried_last() {
        let broken = segment(0, 20, 1);
        let short = segment(0, 10, 1);
        let mut catalog = catalog(&[broken, short]);
        let history = history(0, 50, &[(1, 0)]);
        catalog.mark_broken(&broken);
        assert_eq!(catalog.copied_end(Offset(0), &history), Offset(10));
        let tried: Vec<_> = catalog.copies(Offset(5), &history).iter().map(|span| span.segment).collect();
        assert_eq!(tried, [short, broken]);
    }
}
