//! A segment as one reader sees it. Every reader of batches goes through it, so that all damage is reported.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use wire::batch::Batch;
use wire::ids::Offset;

use super::view::{Shared, View};
use crate::FileError;
use crate::log::segment::Segment;
use crate::log::segment::batches::{Bounds, Entry, Fault, Hole, overlap};
use crate::log::state::damage::Damage;

/// Either an intact batch with its file position, or a damaged range.
pub(crate) type Verified = Result<(u64, Batch), Damage>;

#[derive(Clone, Debug)]
pub(crate) struct SegmentView {
    pub(crate) segment: Arc<Segment>,
    pub(crate) bounds: Bounds,
    pub(crate) cuts: u64,
    /// Whether the log may be compacted. If so, a file that ends before the segment's last offset has not necessarily
    /// lost records.
    pub(crate) may_be_compacted: bool,
    /// The log's truncation count when this view was taken; `None` if a truncation was in progress.
    generation: Option<u64>,
}

impl View {
    /// The segment that `offset` is in.
    pub(crate) fn view_at(&self, offset: Offset) -> SegmentView {
        let (segment, end) = self.segment_at(offset);
        let cuts = segment.cuts();
        let bounds = Bounds::new(segment.base_offset, Some(end), segment.size_bytes());
        SegmentView {
            bounds: Bounds { epochs: self.epochs.clone(), ..bounds },
            may_be_compacted: self.may_be_compacted || end <= self.compacted_end(),
            generation: (!self.is_truncating).then_some(self.generation),
            segment,
            cuts,
        }
    }
}

impl Shared {
    /// Iterates over the segments, starting with the one that holds `offset`. Each segment's view is taken only when
    /// the iterator reaches it.
    pub(crate) fn views_from(&self, mut offset: Offset) -> impl Iterator<Item = SegmentView> {
        std::iter::from_fn(move || {
            let view = self.read();
            offset = offset.max(view.segments().next()?.base_offset);
            let next = (offset < view.end_offset).then(|| view.view_at(offset))?;
            offset = next.bounds.offsets.end;
            Some(next)
        })
    }
}

impl SegmentView {
    /// Whether the log has been truncated since this view was taken. If so, the segment file may have been shortened
    /// or overwritten, and nothing read through this view can be trusted.
    pub(crate) fn is_truncated(&self, view: &View) -> bool {
        self.generation != Some(view.generation) || self.cuts != self.segment.cuts()
    }

    /// Whether the log was not truncated between this view and an `earlier` one.
    pub(crate) fn has_generation_of(&self, earlier: &Self) -> bool {
        self.generation.is_some() && self.generation == earlier.generation
    }

    /// Whether the segment is still part of the log, with the same batches.
    pub(crate) fn is_current(&self, view: &View) -> bool {
        !self.is_truncated(view) && Arc::ptr_eq(&view.segment_at(self.segment.base_offset).0, &self.segment)
    }

    /// Visits the batches and the damage from `offset` on. A concurrent truncation ends the visit early.
    pub(crate) fn visit<T, E: From<FileError>>(
        &self,
        shared: &Shared,
        offset: Offset,
        mut visitor: impl FnMut(Verified) -> Result<ControlFlow<T>, E>,
    ) -> Result<Option<T>, E> {
        self.segment.log.with(|file| {
            for entry in self.segment.batches_from(file, &self.bounds, offset)? {
                let verified = match entry? {
                    Entry::Batch(_, batch) if batch.header.last_offset() < offset => continue,
                    Entry::Batch(position, batch) => Ok((position, batch)),
                    Entry::Hole(_) if self.is_truncated(&shared.read()) => break,
                    Entry::Hole(hole) => match self.report(shared, &hole)? {
                        Some(damage) if hole.offsets.end > offset => Err(damage),
                        _ => continue,
                    },
                };
                match visitor(verified) {
                    Ok(ControlFlow::Continue(())) => {}
                    done => return Ok(done.map(ControlFlow::break_value)),
                }
            }
            Ok(Ok(None))
        })?
    }

    /// Adds the unreadable range `hole` to the log's list of damaged ranges, unless none of the log's records were
    /// lost in it.
    pub(crate) fn report(&self, shared: &Shared, hole: &Hole) -> Result<Option<Damage>, FileError> {
        let (is_known, is_current, start_offset) = {
            let view = shared.read();
            (view.damage.find(&hole.offsets).is_some(), self.is_current(&view), view.start_offset)
        };
        let is_gap = hole.fault == Fault::Missing && self.may_be_compacted && !is_known;
        if hole.offsets.end <= hole.offsets.start.max(start_offset)
            || is_gap && !self.segment.is_indexed(hole)?
        {
            return Ok(None);
        }
        let damage = Damage::new(self.segment.log.path(), hole);
        Ok(Some(if is_current { shared.report(damage) } else { damage }))
    }
}

pub(crate) fn first_hole(
    shared: &Shared,
    offsets: &Range<Offset>,
) -> Result<Option<(SegmentView, Hole)>, FileError> {
    for view in shared.views_from(offsets.start).take_while(|view| view.segment.base_offset < offsets.end) {
        let file = view.segment.log.get()?;
        for entry in view.segment.batches_from(&file, &view.bounds, offsets.start)? {
            match entry? {
                Entry::Hole(hole) if overlap(&hole.offsets, offsets) => {
                    return Ok(Some((view.clone(), hole)));
                }
                Entry::Batch(_, batch) if batch.header.base_offset >= offsets.end => break,
                _ => {}
            }
        }
    }
    Ok(None)
}
