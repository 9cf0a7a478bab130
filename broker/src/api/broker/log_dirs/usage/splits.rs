//! Measures where a replica's segments can be split.

use std::ops::Range;

use storage::{PartitionLog, State};
use wire::ids::Offset;

use super::UsageQuery;
use crate::pressure::advice::usage::ReplicaUsage;

/// Adds the positions that `query` asks for to `replica`, with the limits of their segments and of damaged ones.
pub(super) async fn measure(
    log: &PartitionLog,
    query: &UsageQuery,
    state: State,
    replica: &mut ReplicaUsage,
) {
    let key = log.topic_partition().to_string();
    let is_for_advice = query.estimate_in.contains(&replica.directory);
    let mut offsets = query.more_offsets.get(&key).cloned().unwrap_or_default();
    if let Some(offset) = query.offsets.get(&key) {
        offsets.extend([*offset, replica.high_watermark]);
    }
    offsets.sort_unstable();
    offsets.dedup();
    for offset in offsets {
        let Ok(position) = log.position_of(Offset(offset)).await else { continue };
        replica.positions.push((offset, position));
        if is_for_advice && state == State::Saturated && position > 0 {
            measure_limit(log, offset, replica).await;
        }
    }

    for split in query.splits.iter().filter(|split| split.partition == key) {
        let Some(position_min) = measure_limit(log, split.offsets.start, replica).await else { continue };
        replica
            .positions
            .extend(find(log, split.offsets.clone(), split.position_min.max(position_min)).await);
    }

    // This reads each damaged range while appends wait, and matters only beside an estimate of compaction.
    if replica.compacts && is_for_advice && !replica.is_detached() {
        for damage in &mut replica.damage {
            let offsets = Offset(damage.first_offset)..Offset(damage.end_offset);
            damage.has_room = log.has_room_to_repair(offsets).await.ok();
        }
    }
}

/// Notes the limit of the segment that has `offset`. Returns the first position at which it allows a split.
async fn measure_limit(log: &PartitionLog, offset: i64, replica: &mut ReplicaUsage) -> Option<u64> {
    let segment = replica.segments.iter_mut().find(|segment| segment.next_offset > offset)?;
    if segment.kept_bytes_max.is_none() && !segment.is_removed {
        segment.kept_bytes_max = log.kept_bytes_max(Offset(offset)).await.ok();
    }
    Some(segment.size_bytes.saturating_sub(segment.kept_bytes_max?))
}

/// Finds the first of `offsets` whose batch starts at or after `position_min`, and returns it with its position.
async fn find(log: &PartitionLog, offsets: Range<i64>, position_min: u64) -> Option<(i64, u64)> {
    let Range { start: mut low, end: mut high } = offsets;
    let mut found = None;
    while low < high {
        let offset = low.midpoint(high - 1);
        let position = log.position_of(Offset(offset)).await.ok()?;
        if position >= position_min {
            found = Some((offset, position));
            high = offset;
        } else {
            low = offset + 1;
        }
    }
    found
}
