//! Builds a segment's offset index and time index from its batches.

use wire::batch::BatchHeader;
use wire::ids::Offset;

use super::Segment;
use super::batches::{BatchIter, Bounds, Entry};
use super::index::{OffsetEntry, TimeEntry};
use super::tail::Tail;
use crate::FileError;
use crate::log::LogConfig;
use crate::log::io::DiskFile;

#[derive(Debug)]
pub(crate) struct Indexer {
    base_offset: Offset,
    interval_bytes: u64,
    pub(crate) tail: Tail,
    offsets: Vec<OffsetEntry>,
    times: Vec<TimeEntry>,
}

impl Indexer {
    pub(crate) fn new(base_offset: Offset, config: &LogConfig, now_ms: i64) -> Self {
        let interval_bytes = config.index_interval_bytes;
        let tail = Tail::new(config, now_ms);
        Self { base_offset, interval_bytes, tail, offsets: Vec::new(), times: Vec::new() }
    }

    /// Indexes the intact batches of a file.
    pub(crate) fn of(file: &DiskFile, bounds: &Bounds, config: &LogConfig) -> Result<Self, FileError> {
        let mut indexer = Self::new(bounds.offsets.start, config, 0);
        for entry in BatchIter::new(file, bounds) {
            if let Entry::Batch(position, batch) = entry? {
                indexer.add(&batch.header, position);
            }
        }
        Ok(indexer)
    }

    pub(crate) fn add(&mut self, header: &BatchHeader, position: u64) {
        let (offset, time) = self.tail.add(self.base_offset, header, position, self.interval_bytes);
        self.offsets.extend(offset);
        self.times.extend(time);
    }

    /// The number of entries of the offset index.
    pub(crate) fn entries(&self) -> usize {
        self.offsets.len()
    }

    pub(crate) fn write(&mut self, segment: &Segment) -> Result<(), FileError> {
        self.write_recovered(segment, false)
    }

    /// Like [`write`](Self::write), but a saturated directory keeps the entries of the active segment in memory.
    pub(crate) fn write_recovered(&mut self, segment: &Segment, is_active: bool) -> Result<(), FileError> {
        // Add a final entry for the largest timestamp, which a closed segment's time index must end with. The extra
        // entry is harmless in the active segment.
        self.times.extend(self.tail.time_entry());
        segment.offsets.rewrite(&self.offsets, is_active)?;
        segment.times.rewrite(&self.times, is_active)
    }
}

pub(crate) fn rebuild_indexes(segment: &Segment, config: &LogConfig) -> Result<(), FileError> {
    tracing::warn!(path = %segment.log.path().display(), "an index is missing or wrong, and is rebuilt");
    segment.log.with(|file| Indexer::of(file, &segment.bounds(), config))?.write(segment)
}
