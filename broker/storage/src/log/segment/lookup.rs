//! Lookups in a segment that check every index entry against the batch it names. Indexes have no checksum.

use wire::batch::NO_TIMESTAMP;
use wire::ids::Offset;

use super::Segment;
use super::batches::{BatchIter, Bounds, Entry, Hole};
use super::index::{OffsetEntry, TimeEntry};
use crate::FileError;
use crate::log::io::DiskFile;

/// After this many unusable index entries the segment is read from its start.
const ENTRIES_MAX: usize = 64;

impl Segment {
    /// The bounds of the segment on its own, without knowledge of the rest of the log.
    pub(crate) fn bounds(&self) -> Bounds {
        Bounds::new(self.base_offset, None, self.size_bytes())
    }

    /// Returns an iterator over the segment's batches. It starts at an intact batch at or before `offset` if the
    /// offset index leads to one, and otherwise at the start of the segment.
    pub(crate) fn batches_from<'a>(
        &self,
        file: &'a DiskFile,
        bounds: &'a Bounds,
        offset: Offset,
    ) -> Result<impl Iterator<Item = Result<Entry, FileError>> + use<'a>, FileError> {
        let mut walk = BatchIter::new(file, bounds);
        let first = self.seek(&mut walk, offset)?;
        Ok(first.map(Ok).into_iter().chain(walk))
    }

    fn seek(&self, walk: &mut BatchIter<'_>, offset: Offset) -> Result<Option<Entry>, FileError> {
        let mut entry = self.entry_up_to(offset)?;
        if entry.map_or(Ok(true), |entry| self.jump(walk, entry, offset))?
            && walk.skip_to(offset)?
            && let Ok((position, batch)) = walk.take_intact()?
        {
            return Ok(Some(Entry::Batch(position, batch)));
        }
        for _ in 0..ENTRIES_MAX {
            let Some(tried) = entry else { break };
            if self.jump(walk, tried, offset)?
                && let Ok((position, batch)) = walk.take_intact()?
            {
                return Ok(Some(Entry::Batch(position, batch)));
            }
            entry = self.entry_up_to(self.absolute(tried.relative_offset).min(offset).plus(-1))?;
        }
        walk.jump(0, self.base_offset);
        Ok(None)
    }

    /// Moves `walk` to the position in the index `entry`. Returns true if the batch there matches the entry and ends
    /// at or before `offset`.
    fn jump(&self, walk: &mut BatchIter<'_>, entry: OffsetEntry, offset: Offset) -> Result<bool, FileError> {
        let position = entry.position.into();
        let last_offset = self.absolute(entry.relative_offset);
        let Ok(header) = walk.header_at(position)? else { return Ok(false) };
        walk.jump(position, header.base_offset);
        Ok(header.last_offset() == last_offset && last_offset <= offset)
    }

    pub(crate) fn absolute(&self, relative_offset: u32) -> Offset {
        self.base_offset.plus(relative_offset.into())
    }

    /// Finds the last intact batch that ends before `offset`, and returns the file position and the offset that
    /// follow it. Returns the start of the segment if there is no such batch.
    pub(crate) fn intact_end_before(&self, offset: Offset) -> Result<(u64, Offset), FileError> {
        let bounds = self.bounds();
        let mut end = (0, self.base_offset);
        self.log.with(|file| {
            for entry in self.batches_from(file, &bounds, offset.plus(-1))? {
                let Entry::Batch(position, batch) = entry? else { continue };
                if batch.header.base_offset >= offset {
                    break;
                }
                if batch.header.next_offset() > offset {
                    return self.intact_end_before(batch.header.base_offset);
                }
                end = (position + batch.bytes.len() as u64, batch.header.next_offset());
            }
            Ok(end)
        })
    }

    /// Returns the offset that a time index entry points to. Falls back to the segment's base offset if there is no
    /// entry, or the entry does not match the batch at that offset.
    pub(crate) fn offset_of(&self, entry: Option<TimeEntry>) -> Result<Offset, FileError> {
        let Some(entry) = entry else { return Ok(self.base_offset) };
        let offset = self.absolute(entry.relative_offset);
        let bounds = self.bounds();
        self.log.with(|file| {
            for found in self.batches_from(file, &bounds, offset)? {
                if let Entry::Batch(_, batch) = found?
                    && batch.header.last_offset() >= offset
                {
                    let is_right = batch.header.max_timestamp_ms == entry.timestamp_ms;
                    return Ok(if is_right { offset } else { self.base_offset });
                }
            }
            Ok(self.base_offset)
        })
    }

    /// Finds the segment's largest timestamp by scanning the batches from the last time index entry onward. The
    /// entry's own timestamp is not trusted, because retention deletes segments based on the result.
    pub(crate) fn read_latest_time(&self) -> Result<Option<TimeEntry>, FileError> {
        let indexed = self.times.last()?;
        let bounds = self.bounds();
        let from = self.offset_of(indexed)?;
        let mut latest: Option<TimeEntry> = None;
        self.log.with(|file| {
            for entry in self.batches_from(file, &bounds, from)? {
                let (timestamp_ms, offset) = match entry? {
                    Entry::Batch(_, batch) => (batch.header.max_timestamp_ms, batch.header.last_offset()),
                    Entry::Hole(hole) if hole.bytes.is_empty() => continue,
                    // Date a damaged range by the file's mtime, so that retention does not delete repairable
                    // records early.
                    Entry::Hole(hole) => (file.modified_ms()?, hole.offsets.start),
                };
                if timestamp_ms > latest.map_or(NO_TIMESTAMP, |latest| latest.timestamp_ms) {
                    latest = Some(TimeEntry { timestamp_ms, relative_offset: self.relative(offset) });
                }
            }
            Ok(latest)
        })
    }

    /// Whether an index entry points into the missing range `hole`. This distinguishes data loss from a gap left by
    /// compaction, because compaction also removes the index entries of the batches that it removes.
    pub(crate) fn is_indexed(&self, hole: &Hole) -> Result<bool, FileError> {
        Ok(names_batch_in(hole, self.base_offset, self.offsets.last()?, self.times.last()?))
    }
}

/// Whether the last entry of the offset index or the time index points into the damaged range `hole`. All-zero
/// entries are ignored, because Kafka preallocates index files with zeros.
pub(crate) fn names_batch_in(
    hole: &Hole,
    base_offset: Offset,
    offset: Option<OffsetEntry>,
    time: Option<TimeEntry>,
) -> bool {
    let offset = offset.filter(|entry| u64::from(entry.position) >= hole.bytes.start.max(1));
    let time = time.filter(|entry| entry.timestamp_ms > 0);
    let named = [offset.map(|entry| entry.relative_offset), time.map(|entry| entry.relative_offset)];
    named.into_iter().flatten().any(|relative| hole.offsets.contains(&base_offset.plus(relative.into())))
}
