//! Chooses the offsets of a trim that frees as much as a directory needs, and no more.

use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::ops::Range;

use super::usage::{Freed, ReplicaUsage, SegmentUsage, SplitQuery};

/// When DeleteRecords moves the log start offset into a segment, a saturated directory splits the segment there. It
/// does so if that frees at least this many bytes.
const SPLIT_BYTES_MIN: u64 = 1 << 20;
/// It also does for this many, if they are a fifth of the segment.
const SMALL_SPLIT_BYTES_MIN: u64 = 64 << 10;
/// A segment is split only if that copies at most this many bytes for each byte freed.
const SPLIT_COPY_RATIO_MAX: u64 = 16;
/// A segment is deleted whole if that frees at most this much more than is needed. A split takes time and space.
const EXCESS_BYTES_MAX: u64 = 2 << 20;

/// The new start offsets of a topic's partitions.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Trim {
    pub(super) offsets: BTreeMap<i32, i64>,
    pub(super) freed: Freed,
    /// A split point that would make the trim smaller, if the broker can find it.
    pub(super) wanted: Option<SplitQuery>,
}

/// The deletion of a replica's next segment, or of its first part.
struct Step<'a> {
    segment: &'a SegmentUsage,
    /// From the log start offset or the segment's base offset to the new log start offset.
    offsets: Range<i64>,
    freed: Freed,
}

/// Plans a trim within the range of offsets that each replica allows. It frees `goal` if it can, and everything that
/// is allowed without one. The replica with the most to give goes first.
pub(super) fn plan(allowed: &[(&ReplicaUsage, Range<i64>)], goal: Option<Freed>, is_saturated: bool) -> Trim {
    let mut steps: Vec<_> =
        allowed.iter().map(|(replica, offsets)| (*replica, steps(replica, offsets, is_saturated))).collect();
    let bytes_of = |steps: &VecDeque<Step<'_>>| steps.iter().map(|step| step.freed.bytes).sum::<u64>();
    let mut largest: BinaryHeap<_> = steps.iter().map(|(_, steps)| bytes_of(steps)).zip(0..).collect();

    let mut trim = Trim::default();
    while goal.is_none_or(|goal| !trim.freed.covers(goal))
        && let Some((left_bytes, index)) = largest.pop()
    {
        let Some((replica, steps)) = steps.get_mut::<usize>(index) else {
            unreachable!("the heap has their indexes")
        };
        let Some(mut step) = steps.pop_front() else { continue };
        largest.push((left_bytes - step.freed.bytes, index));

        if let Some(missing) = goal.map(|goal| goal.without(trim.freed))
            && is_saturated
            && missing.inodes == 0
            && let Some(position_min) = least_split(replica, &step, missing.bytes)
        {
            let known = replica.positions.iter().filter(|(offset, position)| {
                step.offsets.contains(offset)
                    && *position >= position_min
                    && can_split(replica, step.segment, *offset, *position)
            });
            let first = known.min().copied();
            if first.is_none_or(|(_, position)| position > position_min + EXCESS_BYTES_MAX) {
                trim.wanted = Some(SplitQuery {
                    partition: replica.name().to_string(),
                    offsets: step.offsets.clone(),
                    position_min,
                });
            }
            if let Some((offset, position)) = first {
                step.offsets.end = offset;
                step.freed = Freed::bytes(position);
            }
        }
        trim.offsets.insert(replica.partition, step.offsets.end);
        trim.freed = trim.freed + step.freed;
    }
    trim
}

/// The steps in which a replica gives up `allowed`. Each ends at the lowest offset that frees its space.
fn steps<'a>(replica: &'a ReplicaUsage, allowed: &Range<i64>, is_saturated: bool) -> VecDeque<Step<'a>> {
    let limit = allowed.end.min(replica.end_offset());
    let mut steps = VecDeque::new();
    let mut start = allowed.start;
    for segment in replica.segments.iter().filter(|it| it.size_bytes > 0 && it.next_offset > allowed.start) {
        if segment.next_offset > limit {
            if let Some((_, position)) = replica.positions.iter().find(|(offset, _)| *offset == limit)
                && is_saturated
                && limit > start
                && can_split(replica, segment, limit, *position)
            {
                steps.push_back(Step { segment, offsets: start..limit, freed: Freed::bytes(*position) });
            }
            break;
        }
        steps.push_back(Step { segment, offsets: start..segment.next_offset, freed: segment.space() });
        start = segment.next_offset;
    }
    steps
}

/// The least position at which a split frees `missing_bytes`; `None` if the whole step is hardly larger.
fn least_split(replica: &ReplicaUsage, step: &Step<'_>, missing_bytes: u64) -> Option<u64> {
    let position = missing_bytes.max(split_position_min(replica, step.segment));
    (step.freed.bytes > position + EXCESS_BYTES_MAX).then_some(position)
}

fn split_position_min(replica: &ReplicaUsage, segment: &SegmentUsage) -> u64 {
    let limit = segment.kept_bytes_max.or(replica.split_bytes_max);
    let beyond_limit = limit.map_or(0, |bytes_max| segment.size_bytes.saturating_sub(bytes_max));
    let worthwhile = segment.size_bytes.div_ceil(5).clamp(SMALL_SPLIT_BYTES_MIN, SPLIT_BYTES_MIN);
    worthwhile.max(segment.size_bytes.div_ceil(SPLIT_COPY_RATIO_MAX + 1)).max(beyond_limit)
}

fn can_split(replica: &ReplicaUsage, segment: &SegmentUsage, offset: i64, position: u64) -> bool {
    position >= split_position_min(replica, segment)
        && replica.damage.iter().all(|it| it.end_offset <= offset)
}
