//! Truncates a closed segment whose last batches have moved to a new one.

use std::path::Path;

use wire::ids::Offset;

use super::Segment;
use super::batches::Entry;
use crate::FileError;
use crate::log::io;

/// Completes a segment split that a crash interrupted. The batches from `offset` onward were already copied to a new
/// segment, so this truncates them from the old segment at `base_offset`.
pub(crate) fn finish_split(dir: &Path, base_offset: Offset, offset: Offset) -> Result<(), FileError> {
    let segment = Segment::open(&dir.into(), base_offset, true)?;
    position_from(&segment, offset)?.map_or(Ok(()), |position| truncate_segment(&segment, position, offset))
}

/// The file position of the first batch or damaged range at or after `offset`. Returns `None` if `offset` is in the
/// middle of a batch.
fn position_from(segment: &Segment, offset: Offset) -> Result<Option<u64>, FileError> {
    let bounds = segment.bounds();
    // Start one batch earlier, so that a damaged range beginning at `offset` is not skipped.
    let records = segment.log.get()?;
    for entry in segment.batches_from(&records, &bounds, offset.plus(-1))? {
        match entry? {
            Entry::Batch(position, batch) if batch.header.last_offset() >= offset => {
                return Ok((batch.header.base_offset >= offset).then_some(position));
            }
            Entry::Hole(hole) if hole.offsets.start >= offset && !hole.bytes.is_empty() => {
                return Ok(Some(hole.bytes.start));
            }
            _ => {}
        }
    }
    Ok(None)
}

/// Truncates a closed segment at the file `position` of `end_offset`, as part of splitting it. The caller must
/// already have copied the later batches to the new segment's `.swap` file, so that a crash cannot lose them.
pub(crate) fn truncate_segment(
    segment: &Segment,
    position: u64,
    end_offset: Offset,
) -> Result<(), FileError> {
    truncate_indexes(segment, end_offset)?;
    truncate_records(segment, position, end_offset)
}

/// Truncates the indexes. Call this before truncating the `.log` file, since recovery treats an index entry
/// without its batch as data loss.
pub(crate) fn truncate_indexes(segment: &Segment, end_offset: Offset) -> Result<(), FileError> {
    let end = segment.relative(end_offset);
    segment.offsets.truncate_where(|entry| entry.relative_offset < end)?;
    segment.times.truncate_where(|entry| entry.relative_offset < end)?;
    segment.offsets.sync()?;
    segment.times.sync()
}

pub(crate) fn truncate_records(
    segment: &Segment,
    position: u64,
    end_offset: Offset,
) -> Result<(), FileError> {
    match segment.transactions.truncate(end_offset).and_then(|()| segment.transactions.sync()) {
        Err(error) if io::is_not_found(&error) => {}
        result => result?,
    }
    segment.publish(position);
    // Append the largest remaining timestamp to the time index, because Kafka reads a closed segment's largest
    // timestamp from the last entry.
    let indexed_ms = segment.times.last()?.map(|entry| entry.timestamp_ms);
    let latest = segment.read_latest_time()?.filter(|latest| Some(latest.timestamp_ms) > indexed_ms);
    io::unless_full(segment.times.append(latest.as_slice()).and_then(|()| segment.times.write_pending()))?;
    segment.times.sync()?;
    let file = segment.log.get()?;
    file.truncate(position)?;
    file.sync()
}
