//! Scrubs one segment: verifies all its batches, and rebuilds the files derived from them where they are
//! wrong.

use std::ops::ControlFlow;
use std::sync::Arc;

use wire::ids::Offset;

use crate::FileError;
use crate::log::read::segment_view::SegmentView;
use crate::log::read::{LogReader, aborted};
use crate::log::segment::index_check::IndexCheck;
use crate::log::segment::indexer::Indexer;
use crate::log::state::producers::Producers;
use crate::log::{Log, LogConfig};

/// The result of scrubbing (reading and verifying) one segment.
#[derive(Debug)]
pub(crate) struct Scrubbed {
    view: SegmentView,
    /// The rebuilt index entries, if the index files on disk are wrong.
    indexer: Option<Indexer>,
    /// The producer state at the end of the segment, or `None` if the scrub was interrupted.
    producers: Option<Producers>,
    /// The log's repair count before the scrub. A repair of an earlier segment can change the producer state.
    repair_count: u64,
}

impl Scrubbed {
    pub(crate) fn end_offset(&self) -> Offset {
        self.view.bounds.offsets.end
    }
}

impl LogReader {
    /// Verifies the batches and indexes of the segment that holds `offset`. Returns `None` at the end of the log.
    /// `pace` is called with each batch's size, and may sleep to throttle the scrub or return `Break` to end it.
    pub(crate) fn scrub(
        &self,
        offset: Offset,
        config: &LogConfig,
        mut pace: impl FnMut(usize) -> ControlFlow<()>,
    ) -> Result<Option<Scrubbed>, FileError> {
        let Some(view) = self.0.views_from(offset).next() else { return Ok(None) };
        let repair_count = self.repair_count();
        let segment = &view.segment;
        let is_closed = !Arc::ptr_eq(segment, &self.0.read().active);

        let entry_count = segment.offsets.len()? as usize + segment.times.len()? as usize;
        let (offsets, times) = (segment.offsets.all()?, segment.times.all()?);
        let are_indexes_readable = offsets.len() + times.len() >= entry_count;
        let mut check = IndexCheck::new(segment.base_offset, &offsets, times);
        let mut indexer = Indexer::new(segment.base_offset, config, 0);
        let state = aborted::derive(&self.0, &view, None, |verified| {
            // Stop if the segment has left the log, since holding its file open would pin the disk space.
            if !view.is_current(&self.0.read()) {
                return ControlFlow::Break(());
            }
            let Ok((position, batch)) = verified else { return pace(0) };
            check.add(&batch.header, *position);
            indexer.add(&batch.header, *position);
            pace(batch.bytes.len())
        })?;

        // A healthy offset index can have fewer entries than the one just rebuilt, because broker restarts change
        // which batches get an entry. Treat the index on disk as truncated only if it is more than a quarter shorter.
        let is_wrong = !are_indexes_readable
            || !check.wrong(is_closed).is_empty()
            || offsets.len() < indexer.entries() * 3 / 4;
        let producers = state.map(|state| state.producers);
        Ok(Some(Scrubbed { indexer: is_wrong.then_some(indexer), producers, repair_count, view }))
    }
}

impl Log {
    /// Rewrites the indexes and other derived files that a scrub found to be wrong. In a damaged log they are left
    /// unchanged, because they are the evidence of which records were lost.
    pub(crate) fn rebuild_derived(&mut self, scrubbed: &mut Scrubbed) -> Result<(), FileError> {
        let segment = &scrubbed.view.segment;
        let end_offset = scrubbed.end_offset();
        let is_unchanged = scrubbed.view.is_current(&self.shared.read())
            && segment.size_bytes() == scrubbed.view.bounds.size_bytes
            && self.reader().repair_count() == scrubbed.repair_count;
        let Some(producers) = scrubbed.producers.as_ref().filter(|_| is_unchanged) else { return Ok(()) };
        if !self.reader().damage().is_empty() {
            return self.save_damage();
        }

        let path = segment.log.path();
        let is_active = Arc::ptr_eq(segment, &self.shared.read().active);
        if let Some(indexer) = &mut scrubbed.indexer {
            tracing::warn!(path = %path.display(), "an index does not match its segment and is rebuilt");
            indexer.write(segment)?;
            if is_active {
                self.tail.indexed_timestamp_ms = indexer.tail.indexed_timestamp_ms;
            }
        }
        if segment.transactions.rebuild_file()? {
            tracing::info!(path = %path.display(), "rebuilt the transaction index from its segment");
        }
        if !is_active && Producers::load(&self.dir, end_offset)?.is_none() {
            tracing::info!(path = %path.display(), "rebuilt the producer snapshot at the end of a segment");
            producers.save(&self.dir, end_offset)?;
        }
        Ok(())
    }
}
