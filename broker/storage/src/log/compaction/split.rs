//! Splits a closed segment into smaller segments, using only about as much free space as one of the new segments
//! needs.
//!
//! Each step copies the last batches of the old segment into a new segment, and then truncates them from the old one.
//! A step is committed when the copy is renamed to `.swap`; after a crash, opening the log completes the truncation.
//! Batches are never modified, so the log has the same records after a crash at any point.

mod budget;
mod cuts;

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use wire::ids::Offset;

use super::{CompactionError, for_each_batch_from};
use crate::FileError;
use crate::log::read::view::Shared;
use crate::log::segment::output::Output;
use crate::log::segment::transaction_index::{AbortedTransaction, Aborts};
use crate::log::segment::truncate::{truncate_indexes, truncate_records};
use crate::log::segment::{Segment, swap};
use crate::log::{Log, LogConfig, io};
use cuts::Cut;

pub(crate) use budget::SplitBudget;

/// The split of one segment.
#[derive(Debug)]
pub(crate) struct Split {
    dir: Arc<Path>,
    config: LogConfig,
    shared: Arc<Shared>,
    base_offset: Offset,
    /// The old file keeps exactly the batches that end before this offset.
    boundary: Offset,
    /// The space that the split is expected to free. It is `None` if the split's purpose is instead to prepare the
    /// repair of a damaged range; `boundary` is then the end offset of that range.
    gain_bytes: Option<u64>,
    generation: u64,
    damage_count: u64,
    /// The remaining split points. They are processed from the end of the segment backwards.
    cuts: Vec<Cut>,
    /// The transactions whose abort markers are in the old file.
    aborted: Vec<AbortedTransaction>,
}

/// The output of one split step: a copy of a segment's last batches, to be added to the log by
/// [`Log::install_piece`].
#[derive(Debug)]
pub(crate) struct Piece {
    source: Arc<Segment>,
    generation: u64,
    damage_count: u64,
    cut: Cut,
    /// The aborted transactions that end before the split point, and those that end after it.
    aborted: [Vec<AbortedTransaction>; 2],
    /// Whether `aborted` is known to be complete. It is false if corrupt records may have hidden an aborted
    /// transaction.
    is_intact: bool,
}

impl Log {
    /// Plans to split the segment at `base_offset`. The batch that contains `boundary` and all later batches move
    /// into new segments.
    pub(crate) fn plan_split(&self, base_offset: Offset, boundary: Offset, gain_bytes: u64) -> Split {
        Split { gain_bytes: Some(gain_bytes), ..self.plan_split_behind_hole(base_offset, boundary) }
    }

    /// Plans to move the batches that follow a damaged range into new segments. The range ends at `boundary`.
    pub(in crate::log) fn plan_split_behind_hole(&self, base_offset: Offset, boundary: Offset) -> Split {
        Split {
            dir: self.dir.clone(),
            config: self.config.clone(),
            shared: self.shared.clone(),
            base_offset,
            boundary,
            gain_bytes: None,
            generation: self.shared.read().generation,
            damage_count: self.reader().damage_count(),
            cuts: Vec::new(),
            aborted: Vec::new(),
        }
    }

    /// Installs the batches copied by a split step as a new segment, and truncates the original segment. Returns
    /// false if the log has changed since they were copied, or a backup links to the segment.
    pub(crate) fn install_piece(&mut self, piece: Piece, now_ms: i64) -> Result<bool, FileError> {
        self.check_writable()?;
        let is_current = {
            let view = self.shared.read();
            view.generation == piece.generation && view.older.iter().any(|it| Arc::ptr_eq(it, &piece.source))
        };
        if !is_current
            || piece.damage_count != self.reader().damage_count()
            || io::is_linked(&piece.source.log.path())?
        {
            return swap::discard(&self.dir, [piece.cut.offset]).map(|()| false);
        }
        self.exchange_piece(piece, now_ms).inspect_err(|error| self.poison_after(error)).map(|()| true)
    }

    fn exchange_piece(&mut self, piece: Piece, now_ms: i64) -> Result<(), FileError> {
        let Piece { source, cut, aborted: [before, behind], is_intact, .. } = piece;
        debug_assert!(cut.offset > source.base_offset, "a piece would take the name of its source");
        debug_assert!((1..source.size_bytes()).contains(&cut.position), "a split leaves an empty segment");

        if let Some(producers) = &cut.producers {
            io::unless_full(producers.save(&self.dir, cut.offset))?;
        }
        source.hold_open()?;
        swap::announce(&self.dir, cut.offset)?;
        truncate_indexes(&source, cut.offset)?;

        let is_deleted = cut.offset <= self.shared.read().start_offset;
        // Switch readers to the new segment before truncating the old file, so that the moved batches stay readable.
        // Remove the new segment's `.swap` suffix last, because after a crash that suffix tells recovery to finish
        // the truncation.
        let new = Segment::open_swapped(&self.dir, cut.offset, !behind.is_empty())?;
        let front = Segment::open(&self.dir, source.base_offset, source.transactions.file().is_some())?;
        front.publish(cut.position);
        front.sending.stop();
        if is_intact {
            let complete = |entries| Aborts { entries, is_complete: true };
            front.transactions.learn(complete(before), Vec::new(), cut.offset, Offset(0), || true);
            new.transactions.learn(complete(behind), Vec::new(), Offset(i64::MAX), Offset(0), || true);
        }

        let front = Arc::new(front);
        let mut view = self.shared.write();
        let at = view.older.partition_point(|segment| segment.base_offset < source.base_offset);
        view.older.splice(at..=at, [front.clone(), Arc::new(new)]);
        self.shared.split_count.fetch_add(1, Ordering::AcqRel);
        drop(view);
        source.close_once_unlinked();

        if is_deleted {
            self.discard_front(&front, now_ms)?;
        } else {
            source.withdraw(cut.position);
            truncate_records(&front, cut.position, cut.offset)?;
        }
        swap::complete(&self.dir, cut.offset)
    }

    /// Deletes `front` and all earlier segments, which lie entirely below the log start offset.
    fn discard_front(&mut self, front: &Segment, now_ms: i64) -> Result<(), FileError> {
        let deleted: Vec<_> = {
            let mut view = self.shared.write();
            let count = view.older.partition_point(|segment| segment.base_offset <= front.base_offset);
            view.older.drain(..count).collect()
        };
        deleted.iter().try_for_each(|segment| self.discard(segment, now_ms))?;
        io::sync_dir(&self.dir)
    }
}

impl Split {
    /// Whether the segment can be truncated now without corrupting a `sendfile` in flight. If not, retry later.
    pub(crate) fn is_ready(&self) -> Result<bool, CompactionError> {
        // If the next split point is at or below the log start offset, the old file is deleted rather than truncated,
        // which is safe during a `sendfile`.
        let is_deleted = self.cuts.last().is_some_and(|cut| cut.offset <= self.shared.read().start_offset);
        Ok(is_deleted || self.cuts.is_empty() || self.segment()?.sending.stop())
    }

    /// Copies the batches after the last remaining split point into a new segment file. Returns `None` when the
    /// split is complete, and aborts the split if they exceed `bytes_max`.
    pub(crate) fn next(
        &mut self,
        bytes_max: u64,
        stop: &AtomicBool,
    ) -> Result<Option<Piece>, CompactionError> {
        let Some(cut) = self.cuts.pop() else { return Ok(None) };
        let source = self.segment()?;
        if source.size_bytes().checked_sub(cut.position).is_none_or(|bytes| bytes == 0 || bytes > bytes_max) {
            return Err(CompactionError::Stopped);
        }
        let behind = self.aborted.split_off(self.aborted.partition_point(|it| it.last_offset < cut.offset));
        self.copy(&source, &cut, &behind, stop).inspect_err(|_| {
            // Ignore a cleanup failure: leftover files are removed when the log is next opened.
            let _ = swap::discard(&self.dir, [cut.offset]);
        })?;
        Ok(Some(Piece {
            source,
            generation: self.generation,
            damage_count: self.damage_count,
            cut,
            aborted: [self.aborted.clone(), behind],
            is_intact: self.gain_bytes.is_some(),
        }))
    }

    fn copy(
        &self,
        source: &Arc<Segment>,
        cut: &Cut,
        aborted: &[AbortedTransaction],
        stop: &AtomicBool,
    ) -> Result<(), CompactionError> {
        let mut output = Output::create(&self.dir, cut.offset, &self.config)?;
        let mut aborted = aborted.iter().copied().peekable();
        let _: ControlFlow<()> =
            for_each_batch_from(&self.shared, source, cut.offset, stop, |position, batch| {
                // Abort if the first batch is not at the planned position, which means that a repair has rewritten
                // the segment.
                if output.size_bytes() == 0 && position != cut.position {
                    return Err(CompactionError::Stopped);
                }
                let ended =
                    std::iter::from_fn(|| aborted.next_if(|it| it.last_offset <= batch.header.last_offset()));
                output.add(&batch.bytes, ended)?;
                Ok(ControlFlow::Continue(()))
            })?;
        if output.size_bytes() == 0 {
            return Err(CompactionError::Stopped);
        }
        output.finish()?;
        Ok(())
    }

    fn segment(&self) -> Result<Arc<Segment>, CompactionError> {
        let view = self.shared.read();
        let found = view.older.iter().find(|segment| segment.base_offset == self.base_offset);
        found.filter(|_| view.generation == self.generation).cloned().ok_or(CompactionError::Stopped)
    }
}
