//! Locates batches without checking CRCs, if they have stayed in the page cache since they were appended.

use wire::ids::Offset;

use super::first_of_large_read;
use super::segment_view::SegmentView;
use super::slice::Slice;
use crate::FileError;
use crate::log::io::DiskFile;
use crate::log::segment::headers::{HeaderIter, LocatedHeader};

/// Finds the batches for a read without checking CRCs. `None` if they must be verified, or if the read is so small
/// that verifying is cheaper.
pub(in crate::log) fn find(
    view: &SegmentView,
    from: Offset,
    max_bytes: usize,
    upto: Offset,
) -> Result<Option<Slice>, FileError> {
    let segment = &view.segment;
    let Some(file) = segment.log.opened() else { return Ok(None) };
    let Some(cached_start) = file.cached_appends_start() else { return Ok(None) };

    let Some(first) = first_of_large_read(view, from, max_bytes, cached_start)? else { return Ok(None) };
    let end = first.position.saturating_add(max_bytes as u64).max(first.end()).min(view.bounds.size_bytes);
    let Some(last) = last_batch(view, &file, first, end, upto)? else { return Ok(None) };

    // The CRC check may be skipped only if the batches have stayed in the page cache since they were appended. Test
    // that last, because reading their headers above may have reloaded evicted pages from disk.
    if !file.has_cached_appends(first.position..last.end()) {
        return Ok(None);
    }
    let next_offset = last.header.next_offset();
    Ok(Some(Slice {
        position: first.position,
        size_bytes: (last.end() - first.position) as usize,
        transactional_end: segment.has_transactional_appends().then_some(next_offset),
        next_offset: Some(next_offset),
        ..Slice::of(view)
    }))
}

/// Finds the last batch, starting from `first`, that ends at or before both byte position `end` and offset `upto`.
/// Returns `None` if there is no such batch or the offset index is wrong.
fn last_batch(
    view: &SegmentView,
    file: &DiskFile,
    first: LocatedHeader,
    end: u64,
    upto: Offset,
) -> Result<Option<LocatedHeader>, FileError> {
    let segment = &view.segment;
    // Start from the second-to-last index entry before `end`, because the last one may point to a batch that extends
    // past `end`.
    let entry = segment.offsets.last_but_one(|entry| {
        u64::from(entry.position) < end && segment.base_offset.plus(entry.relative_offset.into()) < upto
    })?;
    let mut entry = entry.filter(|entry| u64::from(entry.position) > first.position);

    let mut last = None;
    for found in HeaderIter::new(file, entry.map_or(first.position, |entry| entry.position.into()), end) {
        let found = found?;
        let is_misplaced = entry.take().is_some_and(|entry| !segment.is_entry_of(entry, &found.header));
        if is_misplaced || found.header.last_offset() >= upto {
            break;
        }
        last = Some(found);
    }
    Ok(last)
}
