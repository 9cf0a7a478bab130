//! Which blocks of a file are allocated.

use std::ops::Range;

use smallvec::SmallVec;

/// The unit of quota accounting, equal to a tmpfs page.
pub const BLOCK_BYTES: u64 = 4096;

/// The blocks that hold a byte range.
pub fn blocks_of(offset: u64, length: u64) -> Range<u64> {
    if length == 0 {
        return 0..0;
    }
    offset / BLOCK_BYTES..offset.saturating_add(length).div_ceil(BLOCK_BYTES)
}

/// The blocks that a byte range covers completely.
pub fn blocks_within(offset: u64, length: u64) -> Range<u64> {
    let end = offset.saturating_add(length) / BLOCK_BYTES;
    offset.div_ceil(BLOCK_BYTES).min(end)..end
}

/// The allocated blocks of one file, as sorted runs that neither touch nor overlap.
///
/// A file without holes has one run, which is stored inline to save memory with many files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Extents {
    runs: SmallVec<Range<u64>, 1>,
    blocks: u64,
}

impl Extents {
    /// The number of allocated blocks.
    pub fn blocks(&self) -> u64 {
        self.blocks
    }

    /// The contiguous ranges of allocated blocks, in ascending order.
    pub fn runs(&self) -> impl Iterator<Item = &Range<u64>> {
        self.runs.iter()
    }

    pub(crate) fn contains(&self, block: u64) -> bool {
        self.missing(block..block + 1).next().is_none()
    }

    /// The parts of `wanted` that are not allocated, in order.
    pub fn missing(&self, wanted: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let first = self.runs.partition_point(|run| run.end <= wanted.start);
        let mut position = wanted.start;
        let ends = self.runs.iter().skip(first).cloned().chain(std::iter::once(wanted.end..u64::MAX));
        ends.map_while(move |run| {
            let gap = position..run.start.min(wanted.end);
            let more = position < wanted.end;
            position = run.end;
            more.then_some(gap)
        })
        .filter(|gap| !gap.is_empty())
    }

    /// Allocates `blocks`, and returns how many of them are new.
    pub fn insert(&mut self, blocks: Range<u64>) -> u64 {
        if blocks.is_empty() {
            return 0;
        }

        let first = self.runs.partition_point(|run| run.end < blocks.start);
        let last = self.runs.partition_point(|run| run.start <= blocks.end);
        let mut merged = blocks;
        let mut held = 0;
        for run in self.runs.get(first..last).unwrap_or_default() {
            held += run.end - run.start;
            merged = merged.start.min(run.start)..merged.end.max(run.end);
        }

        let added = merged.end - merged.start - held;
        match self.runs.get_mut(first) {
            Some(run) if last == first + 1 => *run = merged,
            _ => {
                self.runs.drain(first..last);
                self.runs.insert(first, merged);
            }
        }
        self.blocks += added;
        added
    }

    /// Frees `blocks`, and returns how many of them were allocated.
    pub fn remove(&mut self, blocks: Range<u64>) -> u64 {
        if blocks.is_empty() {
            return 0;
        }
        let first = self.runs.partition_point(|run| run.end <= blocks.start);
        let last = self.runs.partition_point(|run| run.start < blocks.end);
        let (mut kept, mut held): (SmallVec<Range<u64>, 2>, _) = (SmallVec::new(), 0);
        for run in self.runs.get(first..last).unwrap_or_default() {
            held += run.end - run.start;
            kept.extend(
                [run.start..blocks.start, blocks.end..run.end].into_iter().filter(|run| !run.is_empty()),
            );
        }
        let removed = held - kept.iter().map(|run| run.end - run.start).sum::<u64>();
        self.runs.splice(first..last, kept);
        self.blocks -= removed;
        removed
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_byte_range_touches_more_blocks_than_it_covers() {
        assert_eq!(blocks_of(4095, 2), 0..2);
        assert_eq!(blocks_within(4095, 2), 1..1);
        assert_eq!(blocks_within(4095, 4097), 1..2);
        assert_eq!(blocks_within(1, 2), 0..0);
        assert!(blocks_of(9, 0).is_empty());
    }

    proptest! {
        #[test]
        fn extents_are_a_set_of_blocks(steps in prop::collection::vec((any::<bool>(), 0..64_u64, 0..16_u64), 0..64)) {
            let mut extents = Extents::default();
            let mut model = BTreeSet::new();
            for (insert, start, length) in steps {
                let range = start..start + length;
                let missing: Vec<u64> = extents.missing(range.clone()).flatten().collect();
                let expected: Vec<u64> = range.clone().filter(|block| !model.contains(block)).collect();
                prop_assert_eq!(&missing, &expected);
                if insert {
                    prop_assert_eq!(extents.insert(range.clone()), expected.len() as u64);
                    model.extend(range);
                } else {
                    prop_assert_eq!(extents.remove(range.clone()), length - expected.len() as u64);
                    model.retain(|block| !range.contains(block));
                }
                prop_assert_eq!(extents.runs().cloned().flatten().collect::<BTreeSet<_>>(), model.clone());
                prop_assert_eq!(extents.blocks(), model.len() as u64);
                let apart = extents.runs.windows(2).all(|pair| pair[0].end < pair[1].start);
                prop_assert!(apart, "runs touch: {:?}", extents.runs);
            }
        }
    }
}
