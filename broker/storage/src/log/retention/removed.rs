//! Handles segment files that were deleted externally while the log had them open. Such a file still uses disk space
//! and can be restored from its descriptor, until retention or an operator discards it.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use wire::ids::Offset;

use super::Reclaimed;
use crate::log::Log;
use crate::log::identity::Identity;
use crate::log::io::{self, DiskFile};
use crate::log::names::{Kind, PARTIAL};
use crate::log::open::OpenError;
use crate::log::open::missing_files::Missing;
use crate::log::open::restore::{Restored, SegmentOutcome};
use crate::log::segment::Segment;
use crate::log::segment::listing::Listing;
use crate::{FileError, Released};

impl Missing {
    /// The path of the first segment file that was replaced by another file, which the log must not delete.
    pub(crate) fn first_replaced(&self) -> Result<Option<PathBuf>, FileError> {
        for path in &self.records {
            if Identity::named(path)?.is_some() {
                return Ok(Some(path.clone()));
            }
        }
        Ok(None)
    }

    pub(super) fn contains(&self, segment: &Segment) -> bool {
        self.records.contains(&segment.log.path())
    }
}

impl Log {
    /// Applies retention to a log whose files were deleted externally. Segments that have not expired are left alone,
    /// so that they can still be restored from their open descriptors.
    pub(crate) fn reclaim_detached(
        &mut self,
        missing: &Missing,
        now_ms: i64,
    ) -> Result<Reclaimed, OpenError> {
        if !self.is_writable() || missing.first_replaced()?.is_some() {
            return Ok(Reclaimed::default());
        }
        let (older, active, high_watermark) = {
            let view = self.shared.read();
            (view.older.len(), view.active.clone(), view.high_watermark)
        };
        let deletable = self.deletable_segments(now_ms, high_watermark)?;
        let size_bytes = self.reader().size_bytes();
        let mut segments = deletable.min(older);
        self.drop_first(segments, missing, now_ms)?;
        // Recreate the active segment only if the partition directory exists. If it was moved away, a new
        // directory would prevent moving it back.
        if deletable > older && missing.contains(&active) && Identity::named(&self.dir)?.is_some() {
            self.give_up_removed(missing, None, now_ms)?;
            segments += 1;
        }
        Ok(Reclaimed { segments, bytes: size_bytes.saturating_sub(self.reader().size_bytes()) })
    }

    /// Stops trying to restore the `missing` segments. If they are at the start of the log, the log start offset
    /// advances past them. Any others are marked as damaged, so that they can be repaired from another replica. The
    /// caller must check that none was [replaced](Missing::first_replaced) by another file.
    ///
    /// A tiered log keeps its log start offset. Remote storage has its records before `copied_end`, so missing
    /// leading segments in that range count as offloaded, and all others as damaged.
    pub(crate) fn give_up_removed(
        &mut self,
        missing: &Missing,
        copied_end: Option<Offset>,
        now_ms: i64,
    ) -> Result<Released, OpenError> {
        let (leading, first_kept, removed) = {
            let view = self.shared.read();
            let ends = view.segments().skip(1).map(|next| next.base_offset);
            let may_go = |end: Offset| copied_end.is_none_or(|copied_end| end <= copied_end);
            let leading = view
                .older
                .iter()
                .zip(ends)
                .take_while(|(it, end)| missing.contains(it) && may_go(*end))
                .count();
            let first_kept = view.older.get(leading).unwrap_or(&view.active).base_offset;
            let removed: Vec<_> =
                view.segments().filter(|segment| missing.contains(segment)).cloned().collect();
            (leading, first_kept, removed)
        };

        let bytes = removed.iter().map(|segment| segment.unlinked_bytes()).sum::<Result<_, _>>()?;
        if copied_end.is_none() {
            self.keep_remote_records(missing)?;
        } else if first_kept > self.shared.read().start_offset {
            io::create_dir(&self.dir)?;
            self.move_local_start(first_kept)?;
        }

        self.drop_first(leading, missing, now_ms)?;
        removed.iter().skip(leading).try_for_each(|segment| segment.release())?;

        let lost = if removed.len() > leading {
            self.reopen_without(missing, copied_end.is_some(), now_ms)?
        } else {
            Vec::new()
        };
        self.save_damage()?;
        Ok(Released { bytes, start_offset: self.shared.read().log_start(), lost })
    }

    /// If older records are in remote storage, advances the local log start offset past the leading `missing`
    /// segments. The log start offset is unchanged, so the remote records stay readable.
    fn keep_remote_records(&mut self, missing: &Missing) -> Result<(), FileError> {
        let view = self.shared.read();
        let first_kept = view.segments().find(|segment| !missing.contains(segment));
        let first_kept = first_kept.map_or(view.end_offset, |segment| segment.base_offset);
        if view.offloaded_end().is_none_or(|end| end >= first_kept) {
            return Ok(());
        }
        drop(view);
        io::create_dir(&self.dir)?;
        self.move_local_start(first_kept)
    }

    /// Opens the log again without the `missing` segments. Returns the offsets that are now damaged.
    fn reopen_without(
        &mut self,
        missing: &Missing,
        keeps_start: bool,
        now_ms: i64,
    ) -> Result<Vec<Range<Offset>>, OpenError> {
        let (first, end_offset) = {
            let view = self.shared.read();
            (view.older.first().unwrap_or(&view.active).clone(), view.end_offset)
        };
        // Determine whether the log has lost all its segments. Unless `keeps_start` is set, the caller has already
        // dropped the missing closed segments at the start of the log, so a missing first segment must be the active
        // one.
        let is_emptied = !keeps_start && missing.contains(&first);
        io::create_dir(&self.dir)?;

        if is_emptied {
            self.start_at(end_offset)?;
            self.discard_files(first.base_offset, now_ms)?;
            DiskFile::create(Kind::Log.path(&self.dir, end_offset))?;
            // Delete the old producer snapshots: they may list open transactions whose markers were in the removed
            // segments.
            for offset in Listing::read(&self.dir)?.snapshots {
                io::remove(&Kind::Snapshot.path(&self.dir, offset))?;
            }
            io::unless_full(self.producers.save(&self.dir, end_offset))?;
        }

        let outcome = |segment: &Segment, _, _: &mut Restored| {
            Ok(if missing.contains(segment) && !is_emptied {
                SegmentOutcome::Gone
            } else {
                SegmentOutcome::InPlace
            })
        };
        Ok(self.rebuild(Restored::default(), outcome, now_ms)?.lost)
    }

    fn discard_files(&mut self, base_offset: Offset, now_ms: i64) -> Result<(), FileError> {
        let mut kinds = Kind::SEGMENT.into_iter().chain([Kind::Snapshot]);
        kinds.try_for_each(|kind| self.discard_file(kind, base_offset, now_ms))
    }

    /// Deletes the first `count` segments, which do not include the active one.
    fn drop_first(&mut self, count: usize, missing: &Missing, now_ms: i64) -> Result<(), FileError> {
        let segments: Vec<Arc<Segment>> = self.shared.read().segments().take(count + 1).cloned().collect();
        let Some((first_kept, dropped)) = segments.split_last().filter(|_| count > 0) else { return Ok(()) };
        self.start_at(first_kept.base_offset)?;
        for segment in dropped {
            if !missing.contains(segment) {
                self.drop_oldest(now_ms)?;
                continue;
            }
            self.discard_files(segment.base_offset, now_ms)?;
            segment.release()?;
            self.shared.write().older.remove(0);
            segment.close_once_unlinked();
        }
        Ok(())
    }

    /// Advances the log start offset. It may pass the high watermark, which stalls while files are missing.
    fn start_at(&mut self, offset: Offset) -> Result<(), FileError> {
        self.shared.write().start_at(offset);
        match self.save_first_kept(offset) {
            // Ignore the error if the partition directory was removed too. Restoring the log rewrites the leader
            // epoch checkpoint.
            Err(error) if io::is_not_found(&error) => Ok(()),
            saved => saved.map(drop),
        }
    }
}

impl Segment {
    /// The disk space of the segment file if it is unlinked but still open, or else 0.
    pub(super) fn unlinked_bytes(&self) -> Result<u64, FileError> {
        let Some(file) = self.log.opened() else { return Ok(0) };
        let stat = rustix::fs::fstat(&file).map_err(|errno| file.error("stat", errno))?;
        Ok(if stat.st_nlink == 0 { stat.st_blocks as u64 * 512 } else { 0 })
    }

    /// Frees an unlinked segment file's space now, since a reader may keep it open. A file that was only moved is
    /// left intact.
    fn release(&self) -> Result<(), FileError> {
        self.withdraw(0);
        if self.unlinked_bytes()? > 0 {
            self.log.get()?.truncate(0)?;
        }
        io::remove(&Kind::Log.path_with(self.log.folder(), self.base_offset, PARTIAL))
    }
}
