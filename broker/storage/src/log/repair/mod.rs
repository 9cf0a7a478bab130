//! Repairs one hole (damaged range) of a log. The segment is rewritten to a new file, synced, and renamed over the
//! old one, so no intact batch is ever at risk.

mod in_place;
mod install;
mod power_loss;
mod prune;
mod replay;
mod scrub;
mod superseded;
mod traces;

pub use power_loss::Truncated;
pub(crate) use prune::Remaining;
pub(crate) use superseded::Superseded;
pub(crate) use traces::Traces;

use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use wire::batch::{Batch, BatchBuilder, BatchHeader, Batches, KeyedRecord, NO_TIMESTAMP};
use wire::ids::{LeaderEpoch, Offset};

use super::LogConfig;
use super::io::{self, DiskFile};
use super::names::Kind;
use super::read::segment_view::SegmentView;
use super::read::view::{Shared, View};
use super::read::{aborted, outcome};
use super::segment::batches::{BatchIter, Bounds, Entry, Hole};
use super::segment::indexer::Indexer;
use super::segment::records::INFLATED_BYTES_MAX;
use super::segment::tail::fits_index;
use super::segment::transaction_index::AbortedTransaction;
use super::state::damage::Damage;
use super::state::epoch_rebuild::EpochRuns;
use super::write::filler::{self, Markers};
use crate::FileError;
use replay::{Doubt, Replay};

const COPY_BYTES: usize = 1 << 20;
/// The most records that one repair step fetches for a compacted log. This bounds the memory for their keys.
const RECORDS_MAX: u64 = 4 << 20;

/// The replacement for one damaged range of a log, while it is being written.
#[derive(Debug)]
pub(crate) struct Patch {
    shared: Arc<Shared>,
    config: LogConfig,
    old: SegmentView,
    hole: Hole,
    /// The new segment's base offset: that of the old segment, or the first damaged offset if whole segments are
    /// missing.
    base_offset: Offset,
    /// The base offset of the first intact batch after the damage. The repair compares leader epochs with the source
    /// replica here rather than at the end of the damaged range, because offsets that compaction removed between the
    /// two may belong to an earlier epoch.
    gap_end: Offset,
    file: DiskFile,
    position: u64,
    next_offset: Offset,
    runs: EpochRuns,
    records: u64,
    /// The transactions aborted by the replacement markers that this repair wrote.
    aborted: Vec<AbortedTransaction>,
    /// Whether the batches fetched from the source replica have offset gaps between them.
    has_gap: bool,
    /// Whether compaction has removed records from one of the source's batches.
    has_compacted_batch: bool,
    is_source_confirmed: bool,
    /// Whether the patch gives up on some damaged records instead of restoring them.
    has_dropped: bool,
    has_transactional_batch: bool,
    /// Whether the new file has zeros in the place of bytes that the disk did not return.
    has_copied_unreadable: bool,
    /// False if the patch only rewrites a segment, and leaves its damaged ranges as they are.
    repairs: bool,
    /// The index entries of the new segment file. They are set once the file is complete and synced.
    indexer: Option<Indexer>,
    /// The state that follows from the replacement batches, once it was computed.
    replay: Option<Replay>,
}

fn temporary_path(dir: &Path, kind: Kind, offset: Offset) -> PathBuf {
    kind.path_with(dir, offset, &format!(".{:08x}.tmp", rand::random::<u32>()))
}

fn temporary_file(dir: &Path, base_offset: Offset) -> Result<DiskFile, FileError> {
    DiskFile::create(temporary_path(dir, Kind::Log, base_offset))
}

/// Filters the batch's records by `keeps`. `None` if all are kept, or the batch cannot be decoded.
fn retain(batch: &Batch, keeps: impl Fn(KeyedRecord<'_>) -> bool) -> Option<Bytes> {
    let records = batch.scan_keys(INFLATED_BYTES_MAX).ok()?;
    let mut keeps_all = true;
    records.for_each(|record| keeps_all &= keeps(record)).ok()?;
    if keeps_all { None } else { records.retain(None, keeps).ok() }
}

/// The part of `batch` that begins at `offset`, with the same sequence numbers. `None` if it cannot be decoded.
fn records_from(batch: &Batch, offset: Offset) -> Option<Batch> {
    let old = &batch.header;
    let skipped = i32::try_from(offset.0 - old.base_offset.0).ok()?;
    let mut builder = BatchBuilder::like(&BatchHeader {
        base_offset: offset,
        base_sequence: BatchHeader { last_offset_delta: skipped, ..*old }.last_sequence(),
        last_offset_delta: old.last_offset_delta - skipped,
        ..*old
    });
    let records = batch.records(INFLATED_BYTES_MAX).ok()?;
    records.iter().filter(|record| record.offset >= offset).for_each(|record| builder.append_record(record));
    Batch::split_from(&mut builder.build()).ok()
}

impl Patch {
    /// The offsets that still have to be fetched for this repair. Damage at the end of a file can be repaired in
    /// several steps. In that case the range becomes empty once the new segment file reaches its size limit, and a
    /// later patch repairs the rest.
    pub(crate) fn wanted(&self) -> Range<Offset> {
        let from = self.next_offset.max(self.shared.read().start_offset);
        let has_many_keys = self.old.may_be_compacted && self.records >= RECORDS_MAX;
        let is_full = (self.position >= self.config.segment_bytes || has_many_keys) && self.is_installable();
        from..if is_full { from } else { self.hole.offsets.end }
    }

    /// Whether the patch has enough batches to replace the old segment. Normally it must cover the whole damaged
    /// range. If that range is at the end of the file, a partial repair is enough: the new file then ends early, so
    /// the unrepaired offsets are still detected as missing.
    pub(crate) fn is_installable(&self) -> bool {
        self.next_offset == self.hole.offsets.end
            || self.next_offset > self.hole.offsets.start && self.hole.bytes.end == self.old.bounds.size_bytes
    }

    /// Appends the batches that another replica returned for the [`wanted`](Self::wanted) range. Stops at the first
    /// batch that is corrupt, lies outside that range, or diverges from this log.
    pub(crate) fn add(&mut self, batches: Bytes, committed: Offset) -> Result<(), FileError> {
        for batch in Batches::new(batches).map_while(Result::ok) {
            let header = &batch.header;
            let wanted = self.wanted();
            let skips = header.base_offset > wanted.start && !self.accepts_gaps();
            if wanted.is_empty() || skips || batch.verify_crc().is_err() || !self.is_ours(header, committed) {
                break;
            }

            self.has_gap |= header.base_offset > wanted.start;
            if header.base_offset >= wanted.end {
                // The source replica has compacted away the remaining offsets, so cover them with empty batches.
                return self.fill(wanted.end, header.max_timestamp_ms.max(0));
            }
            self.has_compacted_batch |= filler::is_compacted(header);
            if filler::is_dropped(header) {
                // The source replica has dropped damaged records at these offsets. It wrote no replacement marker for
                // a transaction whose records it had already compacted away, but this log may still hold those
                // records. Write the abort markers that this log knows of, so that those transactions stay aborted.
                let mut markers = self.plan_markers(header.next_offset())?;
                markers.by_offset.retain(|_, (it, _)| matches!(it.outcome, outcome::Outcome::Aborted(_)));
                self.write_markers(markers)?;
            }

            if header.record_count == 0
                && (header.base_offset < self.next_offset || header.next_offset() > wanted.end)
            {
                // The source replica's empty batch extends beyond the damaged range, so write one that covers only
                // the overlap.
                self.fill(header.next_offset().min(wanted.end), header.max_timestamp_ms)?;
                continue;
            }
            // A lost first segment is replaced from the log start offset on, which may lie inside a batch.
            let is_cut = (header.base_offset.plus(1)..header.next_offset()).contains(&self.next_offset)
                && self.next_offset <= self.shared.read().start_offset;
            let rest = if is_cut { records_from(&batch, self.next_offset) } else { None };
            let batch = rest.as_ref().unwrap_or(&batch);
            let header = &batch.header;
            if header.base_offset < self.next_offset
                || !wanted.contains(&header.last_offset())
                || !fits_index(self.base_offset, header.last_offset())
            {
                break;
            }
            self.write(batch)?;
        }
        Ok(())
    }

    /// Whether to accept offset gaps in the source replica's batches. Gaps are expected if the local segment may have
    /// been compacted. They are also accepted when records lost in a power loss are fetched from a replica with the
    /// same history: the topic may once have been compacted, and a Kafka follower would replicate the gaps too.
    fn accepts_gaps(&self) -> bool {
        let was_unsynced =
            || self.shared.read().damage.find(&self.hole.offsets).is_some_and(Damage::was_unsynced);
        self.old.may_be_compacted || self.is_source_confirmed && was_unsynced()
    }

    /// Returns the base offset of the first of `batches`, if that batch passes its CRC check and does not diverge
    /// from this log.
    pub(crate) fn usable_from(&self, mut batches: Bytes, committed: Offset) -> Option<Offset> {
        let batch = Batch::split_from(&mut batches).ok()?;
        (batch.verify_crc().is_ok() && self.is_ours(&batch.header, committed))
            .then_some(batch.header.base_offset)
    }

    /// The free disk space needed to copy the old segment.
    pub(crate) fn needed_bytes(&self) -> u64 {
        if self.hole.bytes.is_empty() { 0 } else { self.old.bounds.size_bytes }
    }

    /// Returns the first intact offset after the damage, and its leader epoch. The caller uses them to check that
    /// another replica is a safe source for the repair: a replica with the same epoch at that offset has the same
    /// earlier records.
    pub(crate) fn anchor(&self) -> Option<(Offset, LeaderEpoch)> {
        let view = self.shared.read();
        let offset = self.next_intact(&view);
        (offset < view.end_offset).then_some((offset, view.epochs.epoch_at(offset)?))
    }

    fn next_intact(&self, view: &View) -> Offset {
        view.damage.end_of_run(self.hole.offsets.end).max(self.gap_end).min(view.end_offset)
    }

    /// Records whether the source replica has the same leader epoch as this log at the [anchor](Self::anchor)
    /// offset, and so the same history.
    pub(crate) const fn confirm_source(&mut self, is_confirmed: bool) {
        self.is_source_confirmed = is_confirmed;
    }

    /// Whether a batch fetched for the repair belongs to this log's history. It does if its leader epoch matches this
    /// log's at the same offset. A power loss may have destroyed that information, so a batch whose epoch lies
    /// between those on either side of the damage is also accepted in three cases: it has the epoch of the first
    /// intact batch after the damage, both it and the local records before the damage are committed, or the source
    /// replica is [confirmed](Self::confirm_source) to have the same history.
    fn is_ours(&self, header: &BatchHeader, committed: Offset) -> bool {
        let view = self.shared.read();
        let epoch_at = |offset| view.epochs.epoch_at(offset);
        let epoch = Some(header.leader_epoch);
        let end = self.next_intact(&view);
        let is_in_order = epoch >= epoch_at(self.hole.offsets.start.plus(-1))
            && (end == view.end_offset || epoch <= epoch_at(end));
        let has_same_leader = epoch_at(header.last_offset()) == epoch
            || is_in_order && end < view.end_offset && epoch_at(end) == epoch;
        let is_committed =
            header.next_offset() <= committed && self.hole.offsets.start <= view.high_watermark;
        has_same_leader || is_in_order && (is_committed || self.is_source_confirmed)
    }

    /// Plans replacement markers for the transactions that may have ended in the unrepaired range before `offset`.
    fn plan_markers(&self, offset: Offset) -> Result<Markers, FileError> {
        let dropped = self.next_offset..offset.min(self.hole.offsets.end);
        let mut state = aborted::state_at(&self.shared, self.hole.offsets.start)?;
        let remember = self.shared.remember_for_scan();
        self.for_each_batch(|batch| {
            state.add(batch, remember);
            Ok(())
        })?;
        let mut aborts = aborted::recorded(&self.shared, &self.old)?;
        // A damaged range with no bytes may stand for whole missing segments. This segment's transaction index does
        // not list their aborts, so treat the list of aborted transactions as incomplete.
        aborts.is_complete &= !self.hole.bytes.is_empty();
        let open = outcome::interrupted(&self.shared, &self.old, &dropped, &state.producers, &aborts)?;
        Ok(Markers::plan(open, &self.open_at_end(), &dropped))
    }

    /// The first offsets of the transactions that are open at the end of the log.
    fn open_at_end(&self) -> Vec<Offset> {
        self.shared.read().transactions.open().collect()
    }

    /// Counts the transactions of unknown outcome that [`drop_until`](Self::drop_until) could not abort, because the
    /// dropped range has no offset left for their markers. With `may_stay_open`, transactions that are still open at
    /// the end of the log are not counted.
    pub(crate) fn undecidable(&self, offset: Offset, may_stay_open: bool) -> Result<usize, FileError> {
        let open = if may_stay_open { self.open_at_end() } else { Vec::new() };
        Ok(self
            .plan_markers(offset)?
            .without_room
            .iter()
            .filter(|it| !open.contains(&it.first_offset))
            .count())
    }

    /// Gives up on the damaged records before `offset`, and covers their offsets with empty batches. A transaction
    /// whose marker may have been among those records gets a new marker.
    pub(crate) fn drop_until(&mut self, offset: Offset) -> Result<(), FileError> {
        self.has_dropped |= offset.0 - self.next_offset.0 > 1;
        self.write_markers(self.plan_markers(offset)?)?;
        self.fill(offset.min(self.hole.offsets.end), NO_TIMESTAMP)
    }

    /// Writes the replacement transaction markers, and covers the offsets before each marker with empty batches.
    fn write_markers(&mut self, markers: Markers) -> Result<(), FileError> {
        for (last_offset, (transaction, commits)) in markers.by_offset {
            self.fill(last_offset, NO_TIMESTAMP)?;
            self.write_stamped(transaction.marker(commits))?;
            let producer_id = transaction.id;
            let first_offset = transaction.first_offset;
            if transaction.outcome == outcome::Outcome::Unknown {
                let directory = self.old.segment.log.folder().display();
                tracing::warn!(%directory, %producer_id, %first_offset, "aborting a transaction whose outcome is lost");
            }
            if !commits {
                // Record 0 as the last stable offset, which is a safe lower bound when other transactions may be
                // open. Readers stop scanning the transaction index once an entry's last stable offset passes their
                // fetch range, so too high a value could hide later aborts.
                let last_stable_offset = Offset(0);
                self.aborted.push(AbortedTransaction {
                    producer_id,
                    first_offset,
                    last_offset,
                    last_stable_offset,
                });
            }
        }
        Ok(())
    }

    /// Whether the fetched batches are exactly the ones that the damage destroyed. Replicas differ only in the
    /// records that compaction has removed, so batches that cover the same offsets with the same number of bytes are
    /// taken to be identical.
    pub(crate) fn is_exact(&self) -> bool {
        !self.hole.bytes.is_empty()
            && self.position == self.hole.bytes.end
            && self.next_offset == self.hole.offsets.end
    }

    /// Whether the repair may add transactional batches that the log did not have before the damage: markers in
    /// place of dropped records, or records that local compaction had removed.
    fn may_change_transactions(&self) -> bool {
        let may_differ =
            if self.hole.bytes.is_empty() { self.old.may_be_compacted } else { !self.is_exact() };
        self.has_transactional_batch && (self.has_dropped || may_differ)
    }

    /// What the patch may prove wrong in the log's derived state, if anything.
    fn doubt(&self) -> Option<Doubt> {
        if !self.repairs {
            return None;
        }
        let view = self.shared.read();
        // Changed epochs mean that the damaged records were uncommitted, and are replaced with a later leader's
        // different records.
        if view.damage.taints(&(self.hole.offsets.start..self.next_offset)) || self.changes_epochs(&view) {
            return Some(Doubt::Everything);
        }
        self.may_change_transactions().then_some(Doubt::Transactions)
    }

    fn changes_epochs(&self, view: &View) -> bool {
        let mut epochs = view.epochs.clone();
        self.runs.splice(&mut epochs);
        epochs.advance_start(view.log_start());
        epochs != view.epochs
    }

    /// Takes the replay of the patch, or begins one if there is none that is still valid. `None` if the derived state
    /// is right without one.
    fn take_replay(&mut self) -> Result<Option<Replay>, FileError> {
        let earlier = self.replay.take();
        let Some(doubt) = self.doubt() else { return Ok(None) };
        if let Some(replay) = earlier.filter(|replay| replay.is_valid_for(doubt)) {
            return Ok(Some(replay));
        }
        let dir = self.old.segment.log.folder();
        let mut replay = Replay::begin(&self.shared, dir, self.hole.offsets.start, doubt)?;
        self.for_each_batch(|batch| {
            replay.add(batch);
            Ok(())
        })?;
        replay.end_patch(self.next_offset..self.hole.offsets.end);
        Ok(Some(replay))
    }

    /// Brings the replay up to date with the log, if the patch needs one.
    fn replay_log(&mut self) -> Result<(), FileError> {
        if let Some(mut replay) = self.take_replay()? {
            replay.advance(|_| {})?;
            self.replay = Some(replay);
        }
        Ok(())
    }

    /// The offset after the last replacement batch written so far.
    pub(crate) const fn end_offset(&self) -> Offset {
        self.next_offset
    }

    fn for_each_batch(&self, work: impl FnMut(&Batch) -> Result<(), FileError>) -> Result<(), FileError> {
        for_each_batch(&self.file, self.prefix_bytes()..self.position, self.hole.offsets.start, work)
    }

    /// Rewrites the patch by passing each of its batches to `change`, which returns a replacement, or `None` to keep
    /// the batch.
    fn rewrite(&mut self, change: impl Fn(&Self, &Batch) -> Option<Bytes>) -> Result<(), FileError> {
        let new = temporary_file(self.old.segment.log.folder(), self.base_offset)?;
        let old = std::mem::replace(&mut self.file, new);
        io::remove(old.path())?;
        let bytes = self.prefix_bytes()..self.position;
        self.position = bytes.start;
        self.next_offset = self.hole.offsets.start;
        self.runs = EpochRuns::default();
        for_each_batch(&old, bytes, self.next_offset, |batch| self.write_instead(batch, change(self, batch)))
    }

    fn write_instead(&mut self, batch: &Batch, changed: Option<Bytes>) -> Result<(), FileError> {
        match changed {
            Some(bytes) => self.write(&Batch { bytes, ..batch.clone() }),
            None => self.write(batch),
        }
    }

    /// Covers the offsets before `end` with empty batches, as compaction does, so that readers move past
    /// them.
    fn fill(&mut self, end: Offset, timestamp_ms: i64) -> Result<(), FileError> {
        while self.next_offset < end {
            let next_epoch = self.old.bounds.epochs.starts().find(|start| *start > self.next_offset);
            let count = next_epoch.map_or(end, |start| start.min(end)).0 - self.next_offset.0;
            self.write_stamped(filler::empty(i32::try_from(count).unwrap_or(i32::MAX), timestamp_ms))?;
        }
        Ok(())
    }

    fn write_stamped(&mut self, mut bytes: Bytes) -> Result<(), FileError> {
        let batch = Batch::split_from(&mut bytes).map_err(std::io::Error::other);
        let mut batch = batch.map_err(FileError::of("write to", self.file.path()))?;
        let epoch = self.old.bounds.epochs.epoch_at(self.wanted().start).max(self.runs.last());
        batch.stamp(self.next_offset, epoch.unwrap_or(LeaderEpoch(0)), None);
        self.write(&Batch { bytes: batch.to_stamped_bytes(), ..batch })
    }

    fn write(&mut self, batch: &Batch) -> Result<(), FileError> {
        debug_assert!(batch.header.base_offset >= self.next_offset, "a patch repeats an offset");
        debug_assert!(batch.header.next_offset() <= self.hole.offsets.end, "a patch overlaps intact records");
        self.file.write_at(&mut [IoSlice::new(&batch.bytes)], self.position)?;
        self.position += batch.bytes.len() as u64;
        self.next_offset = batch.header.next_offset();
        self.records += u64::from(batch.header.record_count.unsigned_abs());
        self.runs.add(&batch.header);
        self.replay = None;
        self.has_dropped |= filler::is_dropped(&batch.header);
        self.has_transactional_batch |= batch.header.attributes.is_transactional();
        Ok(())
    }

    fn prefix_bytes(&self) -> u64 {
        if self.base_offset == self.old.segment.base_offset { self.hole.bytes.start } else { 0 }
    }

    /// Copies the rest of the old segment around the new batches, syncs the result, and computes the state that
    /// follows from it.
    pub(crate) fn finish(&mut self) -> Result<(), FileError> {
        if !self.is_installable() {
            return Ok(());
        }
        let suffix = self.hole.bytes.end..self.old.bounds.size_bytes;
        let size_bytes = self.position + (suffix.end - suffix.start);
        self.copy(0..self.prefix_bytes(), 0)?;
        self.copy(suffix, self.position)?;
        self.file.sync()?;
        let bounds = Bounds::new(self.base_offset, Some(self.old.bounds.offsets.end), size_bytes);
        if self.has_copied_unreadable {
            self.report_holes(&bounds)?;
        }
        self.indexer = Some(Indexer::of(&self.file, &bounds, &self.config)?);
        self.replay_log()
    }

    /// Copies bytes of the old segment. Unreadable ones become zeros, which a later patch replaces.
    fn copy(&mut self, from: Range<u64>, to: u64) -> Result<(), FileError> {
        let old = self.old.segment.log.get()?;
        for position in from.clone().step_by(COPY_BYTES) {
            let (piece, has_zeros) =
                old.read_or_zeros(position..from.end.min(position + COPY_BYTES as u64))?;
            self.has_copied_unreadable |= has_zeros;
            self.file.write_at(&mut [IoSlice::new(&piece)], to + (position - from.start))?;
        }
        Ok(())
    }

    /// Lists the new file's own damaged ranges, which no reader may have met in the old one.
    fn report_holes(&self, bounds: &Bounds) -> Result<(), FileError> {
        for entry in BatchIter::new(&self.file, bounds) {
            if let Entry::Hole(hole) = entry?
                && !hole.bytes.is_empty()
            {
                self.old.report(&self.shared, &hole)?;
            }
        }
        Ok(())
    }
}

/// Calls `work` on each batch in the byte range `bytes` of a patch file. The first batch must start at or after
/// `offset`.
fn for_each_batch(
    file: &DiskFile,
    bytes: Range<u64>,
    offset: Offset,
    mut work: impl FnMut(&Batch) -> Result<(), FileError>,
) -> Result<(), FileError> {
    let bounds = Bounds::new(offset, None, bytes.end);
    let mut walk = BatchIter::new(file, &bounds);
    walk.jump(bytes.start, offset);
    while let Ok((_, batch)) = walk.take_intact()? {
        work(&batch)?;
    }
    Ok(())
}

impl Drop for Patch {
    fn drop(&mut self) {
        // Ignore errors: an installed patch was already renamed, and any leftover file is removed when the log is
        // opened.
        let _ = io::remove(self.file.path());
    }
}
