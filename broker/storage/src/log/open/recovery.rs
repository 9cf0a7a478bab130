//! Log recovery, which determines a log's end offset and producer state. It truncates an unfinished last write, and
//! records any other unreadable or missing range as damage.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use wire::batch::{BatchError, legacy};
use wire::ids::Offset;

use super::evidence::EndEvidence;
use super::lost_writes::is_lost_write;
use super::{OpenError, Purpose};
use crate::FileError;
use crate::log::LogConfig;
use crate::log::epochs::Epochs;
use crate::log::io::{self, DiskFile};
use crate::log::names::Kind;
use crate::log::segment::batches::{BatchIter, Bounds, Entry, Fault, Hole};
use crate::log::segment::indexer::Indexer;
use crate::log::segment::tail::{Tail, read_tail};
use crate::log::segment::{Segment, transaction_index};
use crate::log::state::compacted::Segments;
use crate::log::state::damage::{Damage, DamageList};
use crate::log::state::epoch_rebuild::EpochRuns;
use crate::log::state::replay::{Remember, State, replay};

/// The maximum size of a pre-0.11 message that recovery recognizes. A larger one is treated as corrupt data.
const LEGACY_BYTES_MAX: usize = 16 << 20;

/// The result of recovery.
#[derive(Debug)]
pub(crate) struct Found {
    /// The offset after the last intact batch. The log may continue beyond it with damaged records.
    pub(crate) end_offset: Offset,
    pub(crate) tail: Tail,
    pub(crate) state: State,
}

/// The recovery of one log.
pub(crate) struct Recovery<'a> {
    pub(crate) dir: &'a Path,
    pub(crate) config: &'a LogConfig,
    pub(crate) snapshots: &'a BTreeSet<Offset>,
    pub(crate) purpose: Purpose,
    /// Whether the log was closed, so that it has no record beyond its recovery point.
    pub(crate) is_clean: bool,
    pub(crate) evidence: EndEvidence,
    /// The high watermark in the checkpoint.
    pub(crate) high_watermark: Offset,
    /// Gaps between segments below this offset are expected, for example because of compaction, and do not count as
    /// damage.
    pub(crate) gaps_until: Offset,
    pub(crate) damage: &'a mut DamageList,
    pub(crate) now_ms: i64,
}

/// The classification of an unreadable or missing range in a segment.
enum Diagnosis {
    /// No record is missing.
    Harmless,
    /// An unfinished write: the log ends here.
    Torn,
    /// The records up to this offset are damaged.
    Damaged(Offset),
}

impl Recovery<'_> {
    /// Recovers a cleanly closed log by checking only its last batches. Returns `None` if the log needs full
    /// recovery.
    pub(crate) fn resume(&mut self, segments: &[Arc<Segment>]) -> Result<Option<Found>, FileError> {
        let Some(active) = segments.last() else { return Ok(None) };
        let (position, end_offset) = active.intact_end_before(Offset(i64::MAX))?;
        let was_closed = end_offset == self.evidence.synced || self.snapshots.last() == Some(&end_offset);
        if !was_closed
            || position < active.size_bytes()
            || self.evidence.lost_end(end_offset, false).is_some()
        {
            return Ok(None);
        }
        let tail = read_tail(active, self.config, self.now_ms)?;
        let state = self.replay(segments, end_offset)?;
        Ok(Some(Found { end_offset, tail, state }))
    }

    /// Verifies every batch, starting with the segment that contains offset `from`.
    pub(crate) fn recover(
        &mut self,
        segments: &mut Vec<Arc<Segment>>,
        from: Offset,
        epochs: &mut Epochs,
    ) -> Result<Found, OpenError> {
        let first = segments.partition_point(|segment| segment.base_offset <= from).saturating_sub(1);
        let (checked, mut rest) = segments.split_at(first);
        let end_offset = rest.first().map_or(Offset(0), |segment| segment.base_offset);
        let state = self.replay(checked, end_offset)?;
        let mut found = Found { end_offset, tail: Tail::new(self.config, self.now_ms), state };

        let mut runs = EpochRuns::default();
        while let Some((segment, later)) = rest.split_first() {
            rest = later;
            if !self.check(segment, later, &mut found, &mut runs)? {
                break;
            }
            // If the segment is damaged, load the producer snapshot at its end, which also covers the unreadable
            // records.
            let end =
                later.first().map_or(found.end_offset.max(self.damage.end_offset()), |it| it.base_offset);
            let log = Segments { dir: self.dir, segments, end_offset: end, compacted_end: self.gaps_until };
            if self.damage.find(&(segment.base_offset..end)).is_some()
                && let Some(state) = log.load_state(end, self.damage)?
            {
                found.state = state;
            }
        }

        runs.apply(epochs);
        let removed = segments.split_off(segments.len() - rest.len());
        self.remove(&removed, found.end_offset.max(self.damage.end_offset()))?;
        Ok(found)
    }

    fn replay(&mut self, segments: &[Arc<Segment>], end_offset: Offset) -> Result<State, FileError> {
        let log = Segments { dir: self.dir, segments, end_offset, compacted_end: self.gaps_until };
        replay(log, self.snapshots, self.remember(), self.damage)
    }

    const fn remember(&self) -> Remember {
        Remember::for_recovery(self.high_watermark, self.config.producer_id_expiration_ms)
    }

    /// Verifies one segment and rebuilds its indexes. Returns false if the segment was truncated at an unfinished
    /// write, so that the log ends there.
    fn check(
        &mut self,
        segment: &Segment,
        later: &[Arc<Segment>],
        found: &mut Found,
        runs: &mut EpochRuns,
    ) -> Result<bool, OpenError> {
        let file = &*segment.log.get()?;
        let base_offset = segment.base_offset;
        let bounds =
            Bounds::new(base_offset, later.first().map(|next| next.base_offset), segment.size_bytes());
        let bounds = Bounds { boundary: later.is_empty().then_some(self.evidence.synced), ..bounds };

        let mut indexer = Indexer::new(base_offset, self.config, self.now_ms);
        let mut aborted = Vec::new();
        let mut is_torn = false;
        found.end_offset = base_offset;

        let mut walk = BatchIter::new(file, &bounds);
        while !is_torn && let Some(entry) = walk.next().transpose()? {
            match entry {
                Entry::Batch(position, batch) => {
                    aborted.extend(found.state.add(&batch, self.remember()));
                    runs.add(&batch.header);
                    indexer.add(&batch.header, position);
                    found.end_offset = batch.header.next_offset();
                }
                Entry::Hole(hole) => is_torn = self.handle(segment, later, hole)?,
            }
        }

        indexer.write_recovered(segment, later.is_empty())?;
        let is_damaged = self.damage.find(&bounds.offsets).is_some();
        if is_damaged {
            aborted = transaction_index::merge(aborted, segment.transactions.read_file()?);
            aborted.retain(|entry| entry.last_offset < found.end_offset.max(self.damage.end_offset()));
        }
        segment.transactions.rewrite(aborted, later.is_empty())?;
        if is_damaged {
            // The damaged ranges may have held abort markers, which this scan could not read. Clear the segment's
            // cached aborted transactions, so that the next reader rescans it and finds any transaction whose outcome
            // is unknown.
            segment.transactions.invalidate();
        }

        segment.set_latest_time(indexer.tail.latest);
        found.tail = indexer.tail;
        Ok(!is_torn)
    }

    /// Handles an unreadable or missing range by recording it as damage or by truncating the segment there. Returns
    /// whether the segment was truncated.
    fn handle(
        &mut self,
        segment: &Segment,
        later: &[Arc<Segment>],
        mut hole: Hole,
    ) -> Result<bool, OpenError> {
        let file = &*segment.log.get()?;
        if let Fault::Unreadable(unreadable) = hole.fault {
            // Such bytes are never cut or taken for a lost write, because they may be records that can be read later.
            if later.is_empty() && hole.bytes.end == segment.size_bytes() {
                // Without its end offset the log stays closed, since it would give the same offsets to new records.
                let end = if self.is_clean { self.evidence.lost_end(hole.offsets.start, true) } else { None };
                hole.offsets.end =
                    end.ok_or_else(|| unreadable.in_file("read the last records of", file.path()))?;
            }
            if !hole.offsets.is_empty() {
                self.damage.add(Damage::new(segment.log.path(), &hole).tainting());
            }
            return Ok(false);
        }
        refuse_legacy(file, &hole)?;
        match self.diagnose(segment, later, &hole)? {
            Diagnosis::Harmless => Ok(false),
            Diagnosis::Damaged(end) => {
                hole.offsets.end = end;
                // Each segment roll writes a producer snapshot. So if there is a snapshot at the start of the missing
                // range, the next segment's file was lost, rather than the end of this segment.
                let is_next_file = hole.bytes.is_empty() && self.snapshots.contains(&hole.offsets.start);
                let damage = if is_next_file {
                    Damage::missing(self.dir, hole.offsets.clone())
                } else {
                    Damage::new(segment.log.path(), &hole)
                };
                let damage = if self.is_power_loss(file, &hole)? { damage.unsynced() } else { damage };
                self.damage.add(damage.tainting());
                Ok(false)
            }
            Diagnosis::Torn => {
                let position = hole.bytes.start;
                let cut_bytes = segment.size_bytes() - hole.bytes.start;
                if cut_bytes > 0 {
                    let path = file.path().display();
                    let offset = hole.offsets.start;
                    let reason = hole.fault;
                    tracing::warn!(%path, position, %offset, cut_bytes, %reason, "truncating a torn, unsynced tail");
                    file.truncate(position)?;
                    // Otherwise another power loss could bring the tail back after later appends.
                    file.sync()?;
                    segment.publish(position);
                }
                Ok(true)
            }
        }
    }

    /// Whether the unreadable range `hole` can be explained by a power loss, which affects only unsynced data.
    /// Compacted offsets count as synced even above the recovery point, because compaction syncs the log.
    fn is_power_loss(&self, file: &DiskFile, hole: &Hole) -> Result<bool, FileError> {
        let was_unsynced = hole.offsets.start >= self.evidence.synced.max(self.gaps_until)
            && self.damage.find(&hole.offsets).is_none_or(Damage::was_unsynced);
        let may_have_lost_power = self.purpose == Purpose::Replica && !self.is_clean;
        Ok(may_have_lost_power && was_unsynced && is_lost_write(file, hole)?)
    }

    fn diagnose(
        &self,
        segment: &Segment,
        later: &[Arc<Segment>],
        hole: &Hole,
    ) -> Result<Diagnosis, FileError> {
        let ends_file = hole.bytes.end == segment.size_bytes();
        if ends_file && later.is_empty() {
            let end = match self.purpose {
                Purpose::Replica | Purpose::Reopened => {
                    self.evidence.damaged_end(&*segment.log.get()?, hole)?
                }
                Purpose::Copy => self.evidence.lost_end(hole.offsets.start, !hole.bytes.is_empty()),
            };
            return Ok(end.map_or(Diagnosis::Torn, Diagnosis::Damaged));
        }

        let is_gap = hole.fault == Fault::Missing
            && (self.config.compact || hole.offsets.end <= self.gaps_until)
            && self.damage.find(&hole.offsets).is_none();
        if hole.offsets.is_empty() || is_gap && !segment.is_indexed(hole)? {
            return Ok(Diagnosis::Harmless);
        }

        let is_unsynced = hole.offsets.start >= self.evidence.synced.max(self.evidence.damaged);
        let is_tail = ends_file && later.iter().all(|segment| segment.size_bytes() == 0);
        let is_torn = is_unsynced && (is_tail || self.purpose == Purpose::Copy);
        Ok(if is_torn { Diagnosis::Torn } else { Diagnosis::Damaged(hole.offsets.end) })
    }

    /// Removes the segments and snapshots after a torn tail.
    fn remove(&self, segments: &[Arc<Segment>], end_offset: Offset) -> Result<(), FileError> {
        for segment in segments.iter().rev() {
            tracing::warn!(path = %segment.log.path().display(), "removed: the log ends before this segment");
            // Remove the indexes first: after a crash, an orphaned index would look like a lost segment.
            for kind in Kind::SEGMENT.into_iter().rev() {
                io::remove(&kind.path(self.dir, segment.base_offset))?;
            }
        }
        if !segments.is_empty() {
            // Sync the directory, so that another crash cannot bring the removed segments back.
            io::sync_dir(self.dir)?;
        }
        let mut snapshots = self.snapshots.range(end_offset.plus(1)..);
        snapshots.try_for_each(|offset| io::remove(&Kind::Snapshot.path(self.dir, *offset)))
    }
}

/// Fails if the unreadable bytes are a valid pre-0.11 message. Such messages are converted only at the start of a
/// log, and one found elsewhere must not be discarded as corrupt.
fn refuse_legacy(file: &DiskFile, hole: &Hole) -> Result<(), OpenError> {
    let position = hole.bytes.start;
    if let Fault::Batch(BatchError::Magic(magic)) = hole.fault
        && legacy::take_batch(&mut file.read_readable(position, LEGACY_BYTES_MAX)?.into(), LEGACY_BYTES_MAX)
            .is_ok()
    {
        return Err(OpenError::damaged(
            file.path(),
            position,
            format!("a message of format {magic} behind newer ones"),
        ));
    }
    Ok(())
}
