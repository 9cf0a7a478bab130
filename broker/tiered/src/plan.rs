//! Decides which records to copy, to offload and to expire. No I/O.

use std::ops::Range;

use storage::{History, LocalSegment};
use wire::ids::Offset;

use crate::catalog::Catalog;
use crate::policy::{Policy, Situation};

/// The local part of a log at one instant.
#[derive(Clone, Debug)]
pub(crate) struct Local {
    pub(crate) history: History,
    /// The local segments in offset order, ending with the active segment.
    pub(crate) segments: Vec<LocalSegment>,
    /// The last stable offset.
    pub(crate) stable: Offset,
}

impl Local {
    fn closed(&self) -> &[LocalSegment] {
        self.segments.split_last().map_or(&[], |(_, closed)| closed)
    }

    /// The base offset of the active segment.
    pub(crate) fn closed_end(&self) -> Offset {
        self.closed().last().map_or(self.history.local_start, |segment| segment.offsets.end)
    }

    /// The size of the segments that have records among `offsets`.
    pub(crate) fn bytes_among(&self, offsets: Range<Offset>) -> u64 {
        let among = |it: &&LocalSegment| it.offsets.end > offsets.start && it.offsets.start < offsets.end;
        self.segments.iter().filter(among).map(|segment| segment.size_bytes).sum()
    }

    /// The end offset of the last closed segment that has at least `kept_bytes` of log after it.
    pub(crate) fn followed_by(&self, kept_bytes: Option<u64>) -> Offset {
        let mut following: u64 = self.segments.iter().map(|segment| segment.size_bytes).sum();
        let leading = self.closed().iter().take_while(|segment| {
            following -= segment.size_bytes;
            kept_bytes.is_some_and(|kept| following >= kept)
        });
        leading.last().map_or(self.history.local_start, |segment| segment.offsets.end)
    }

    /// The offset below which records should be removed from the local disk. The records below `expired_end` are
    /// older than `local.retention.ms`.
    pub(crate) fn unwanted_end(&self, policy: &Policy, situation: &Situation, expired_end: Offset) -> Offset {
        let by_retention = expired_end.max(self.followed_by(policy.local_retention_bytes));
        match situation {
            Situation { is_saturated: true, .. } => self.history.end,
            Situation { is_short_of_space: true, .. } => by_retention.max(self.closed_end()),
            _ => by_retention,
        }
    }

    /// The next offset range to upload, given that uploads have reached `copied_end` and should reach `due_end`. The
    /// range stays within one segment. If it would extend past the last stable offset, this returns `None` so that
    /// the upload waits. A saturated (full) log directory cannot wait, so it gets the part below the last stable
    /// offset.
    pub(crate) fn next_copy(
        &self,
        copied_end: Offset,
        due_end: Offset,
        is_saturated: bool,
    ) -> Option<Range<Offset>> {
        let segment = self.segments.iter().find(|segment| segment.offsets.end > copied_end)?;
        let end = segment.offsets.end.min(due_end).min(self.stable);
        let is_whole = end == segment.offsets.end || end == due_end;
        Some(copied_end..end).filter(|range| !range.is_empty() && (is_whole || is_saturated))
    }

    /// The offset below which local records can be deleted, because they are both uploaded (`copied_end`) and no
    /// longer wanted locally (`unwanted_end`). It is rounded down to a segment boundary, unless the log directory is
    /// saturated (full), in which case a segment may be rewritten to free part of it.
    pub(crate) fn offload_end(
        &self,
        copied_end: Offset,
        unwanted_end: Offset,
        is_saturated: bool,
    ) -> Option<Offset> {
        let limit = copied_end.min(unwanted_end);
        let boundary = || self.segments.iter().map(|segment| segment.offsets.end).rfind(|end| *end <= limit);
        (if is_saturated { Some(limit) } else { boundary() }).filter(|end| *end > self.history.local_start)
    }

    /// Returns the log start offset after applying retention to the remote records. A log that has no remote records
    /// is handled by the ordinary local retention instead.
    pub(crate) fn retained_start(
        &self,
        catalog: &Catalog,
        before_ms: Option<i64>,
        kept_bytes: Option<u64>,
    ) -> Offset {
        let History { start, local_start, .. } = self.history;
        debug_assert!(start <= local_start, "the log starts after its local start");
        let spans = || catalog.spans(start, &self.history);
        let mut excess_bytes = kept_bytes.map_or(0, |kept| {
            // Compute the log's total size for `retention.bytes`. A segment can be both local and remote, so count
            // the remote records first, and add only the local segments that come after them.
            let add = |(bytes, _): (u64, Offset), span: crate::catalog::Span| {
                (bytes.saturating_add(span.size_bytes()), span.offsets.end)
            };
            let (remote_bytes, end) = spans().fold((0, start), add);
            let only_local = self.segments.iter().filter(|segment| segment.offsets.start >= end);
            remote_bytes
                .saturating_add(only_local.map(|segment| segment.size_bytes).sum())
                .saturating_sub(kept)
        });
        let expired = spans().take_while(|span| {
            let is_excess = excess_bytes > 0 && span.size_bytes() <= excess_bytes;
            excess_bytes = excess_bytes.saturating_sub(span.size_bytes());
            span.offsets.start <= local_start
                && (is_excess || before_ms.is_some_and(|ms| span.segment.latest_ms < ms))
        });
        expired.last().map_or(start, |span| span.offsets.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::tests::{catalog, history, segment};

    /// Builds a local log with segment boundaries at `offsets` and 10 bytes per record.
    fn local(offsets: &[i64], stable: i64) -> Local {
        let segment = |pair: &[i64]| LocalSegment {
            offsets: Offset(pair[0])..Offset(pair[1]),
            size_bytes: 10 * pair[0].abs_diff(pair[1]),
        };
        let history = history(offsets[0], offsets[offsets.len() - 1], &[(1, 0)]);
        Local { history, segments: offsets.windows(2).map(segment).collect(), stable: Offset(stable) }
    }

    #[test]
    fn only_a_saturated_replica_copies_a_segment_with_undecided_records() {
        let local = local(&[0, 10, 20, 25], 17);
        let next = |copied, due, is_saturated| {
            local
                .next_copy(Offset(copied), Offset(due), is_saturated)
                .map(|range| (range.start.0, range.end.0))
        };
        assert_eq!(
            [next(0, 20, false), next(4, 20, false), next(0, 0, false)],
            [Some((0, 10)), Some((4, 10)), None]
        );
        assert_eq!(
            [next(10, 20, false), next(10, 25, true), next(17, 25, true)],
            [None, Some((10, 17)), None]
        );
    }

    #[test]
    fn pressure_overrides_local_retention_but_never_the_copied_end() {
        let local = local(&[0, 10, 20, 25], 25);
        let policy = Policy { local_retention_bytes: Some(100), ..Policy::default() };
        let end = |situation: Situation, copied| {
            let unwanted = local.unwanted_end(&policy, &situation, Offset(0));
            local.offload_end(Offset(copied), unwanted, situation.is_saturated).map(|offset| offset.0)
        };
        let roomy = Situation::default();
        let short = Situation { is_short_of_space: true, ..roomy };
        let saturated = Situation { is_saturated: true, ..roomy };
        assert_eq!([end(roomy, 25), end(short, 25), end(saturated, 25)], [Some(10), Some(20), Some(25)]);
        assert_eq!(
            [end(roomy, 7), end(short, 17), end(saturated, 17), end(saturated, 0)],
            [None, Some(10), Some(17), None]
        );
    }

    #[test]
    fn duplicate_and_invalid_copies_do_not_count_towards_retention_bytes() {
        let local = local(&[20, 30, 35], 35);
        let mut copies = vec![segment(0, 10, 1), segment(10, 20, 1), segment(20, 30, 1)];
        copies.extend([segment(0, 10, 1), segment(10, 20, 1), segment(0, 30, 7)]);
        let start = |kept| local.retained_start(&catalog(&copies), None, Some(kept)).0;
        assert_eq!([350, 251, 250, 150].map(start), [0, 0, 10, 20]);
    }

    #[test]
    fn a_young_segment_keeps_the_old_ones_after_it() {
        let young = crate::layout::Segment { latest_ms: 500, ..segment(10, 20, 1) };
        let catalog = catalog(&[segment(0, 10, 1), young, segment(20, 30, 1)]);
        let start = |before_ms| local(&[30, 35], 35).retained_start(&catalog, Some(before_ms), None).0;
        assert_eq!([10, 100, 501].map(start), [0, 10, 30]);
    }
}
