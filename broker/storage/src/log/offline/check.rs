//! Verifies every file in a partition directory offline, using the same checks as a broker.

use std::ops::Range;
use std::path::{Path, PathBuf};

use wire::batch::legacy;
use wire::ids::Offset;

use super::decode_index;
use crate::FileError;
use crate::log::epochs::Epochs;
use crate::log::io::{self, DiskFile, read_offset};
use crate::log::names::{EPOCHS, HOLES, Kind, PARTITION_METADATA};
use crate::log::open::evidence::{self, EndEvidence};
use crate::log::open::{LastStop, gaps};
use crate::log::partition_metadata;
use crate::log::segment::batches::{BatchIter, Bounds, Entry, Fault, Hole};
use crate::log::segment::index::{self, OffsetEntry, TimeEntry};
use crate::log::segment::index_check::IndexCheck;
use crate::log::segment::listing::Listing;
use crate::log::segment::lookup::names_batch_in;
use crate::log::segment::transaction_index::{self, AbortedTransaction};
use crate::log::state::damage::{Damage, DamageList};
use crate::log::state::epoch_rebuild::EpochRuns;
use crate::log::state::producers::Producers;
use crate::log::state::replay::{Remember, State};

const LEGACY_BYTES_MAX: usize = 16 << 20;

/// One problem with one file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The file or directory.
    pub path: PathBuf,
    /// The first unusable byte of a segment.
    pub position: Option<u64>,
    /// The offsets whose records are unreadable, if any are.
    pub offsets: Option<Range<Offset>>,
    /// The check that failed.
    pub reason: String,
}

impl Finding {
    /// A problem with a file as a whole.
    pub fn new(path: PathBuf, reason: impl ToString) -> Self {
        Self { path, position: None, offsets: None, reason: reason.to_string() }
    }
}

impl From<Damage> for Finding {
    fn from(Damage { path, position, offsets, reason, .. }: Damage) -> Self {
        Self { path, position: Some(position), offsets: Some(offsets), reason }
    }
}

/// The result of an offline check.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CheckReport {
    /// The number of partitions checked.
    pub partitions: usize,
    /// The total size of the checked partitions' segments.
    pub bytes: u64,
    /// Damaged or missing files.
    pub damage: Vec<Finding>,
    /// Findings that do not count as damage, such as a partly written last batch after a crash.
    pub notes: Vec<Finding>,
}

struct PartitionCheck<'a> {
    dir: &'a Path,
    last_stop: LastStop,
    /// Whether the log's oldest records are only in remote storage. If so, the start offset in `last_stop` is the
    /// local log start offset.
    is_offloaded: bool,
    listing: &'a Listing,
    evidence: EndEvidence,
    known: DamageList,
    epochs: Epochs,
    gaps_until: Offset,
    runs: EpochRuns,
    state: State,
    end_offset: Offset,
    report: &'a mut CheckReport,
}

pub(crate) fn check_partition(
    dir: &Path,
    mut last_stop: LastStop,
    report: &mut CheckReport,
) -> Result<(), FileError> {
    report.partitions += 1;
    let listing = Listing::read(dir)?;
    let known = DamageList::load(dir)?;
    let epochs = Epochs::load(dir)?;
    if listing.has_swap() {
        report.notes.push(Finding::new(dir.into(), "not checked: the next start completes a compaction"));
        return Ok(());
    }

    let remote =
        evidence::remote_range(dir, listing.local_start(), last_stop, &epochs.clone().unwrap_or_default());
    if let Some(remote) = &remote {
        last_stop.offsets.start = remote.end;
    }

    let mut check = PartitionCheck {
        is_offloaded: remote.is_some(),
        evidence: EndEvidence::read(dir, last_stop, &listing.snapshots, known.end_offset())?,
        gaps_until: read_offset(dir, HOLES)?.unwrap_or_default().max(last_stop.offsets.first_dirty),
        epochs: epochs.clone().unwrap_or_default(),
        runs: EpochRuns::default(),
        state: State::default(),
        end_offset: Offset(0),
        listing: &listing,
        dir,
        last_stop,
        known,
        report,
    };

    check.start()?;
    for &base_offset in &listing.segments {
        check.segment(base_offset, listing.segments.range(base_offset.plus(1)..).next().copied())?;
    }
    check.epochs(epochs.is_some());
    check.side_files()
}

impl PartitionCheck<'_> {
    fn derived(&mut self, path: PathBuf, problem: &str) {
        self.report.damage.push(Finding::new(path, format!("{problem}; the broker rebuilds this file")));
    }

    /// Looks for segments that are missing before the first one.
    fn start(&mut self) -> Result<(), FileError> {
        let start = self.last_stop.offsets.start;
        let lost = match self.listing.segments.first() {
            None => self.evidence.lost_end(start, false).map(|end| start..end),
            Some(&first) if self.is_offloaded => (start < first).then_some(start..first),
            Some(&first) => {
                if start > first && self.epochs.starts().next().is_some_and(|confirmed| confirmed < start) {
                    let reason =
                        format!("log start offset {start} in log-start-offset-checkpoint is unconfirmed");
                    self.report.damage.push(Finding::new(self.dir.into(), reason));
                }
                let orphan =
                    self.listing.orphans(self.dir)?.first().copied().filter(|it| start.max(*it) < first);
                orphan
                    .or(evidence::lost_start(self.dir, self.listing, self.last_stop, &self.epochs, first))
                    .map(|start| start..first)
            }
        };
        self.report.damage.extend(lost.map(|offsets| Damage::missing(self.dir, offsets).into()));
        Ok(())
    }

    fn segment(&mut self, base_offset: Offset, next: Option<Offset>) -> Result<(), FileError> {
        let file = DiskFile::open_read_only(Kind::Log.path(self.dir, base_offset))?;
        let bounds = Bounds::new(base_offset, next, file.size_bytes()?);
        let bounds = Bounds { boundary: next.is_none().then_some(self.evidence.synced), ..bounds };
        self.report.bytes += bounds.size_bytes;

        // Only a synced segment must have valid indexes, because recovery rebuilds those of unsynced segments.
        let is_synced = self.last_stop.clean || next.is_some_and(|next| next < self.evidence.synced);
        let offsets: Vec<OffsetEntry> = self.index(base_offset, is_synced)?;
        let times: Vec<TimeEntry> = self.index(base_offset, is_synced)?;
        let last = (offsets.last().copied(), times.last().copied());
        let mut indexes = IndexCheck::new(base_offset, &offsets, times);

        let mut aborted = Vec::new();
        let mut is_whole = true;
        if let Some(producers) = Producers::load(self.dir, base_offset)? {
            self.state = State::of(producers, base_offset);
        }
        for entry in BatchIter::new(&file, &bounds) {
            match entry? {
                Entry::Batch(position, batch) => {
                    indexes.add(&batch.header, position);
                    self.runs.add(&batch.header);
                    // The check needs only the producers that have an open transaction.
                    aborted.extend(self.state.add(&batch, Remember::no_ended_transaction(0)));
                    self.end_offset = batch.header.next_offset();
                }
                Entry::Hole(hole) => {
                    let is_final = next.is_none() && hole.bytes.end == bounds.size_bytes;
                    if is_final
                        || names_batch_in(&hole, base_offset, last.0, last.1)
                        || !self.is_gap(&hole)?
                    {
                        is_whole &= !self.hole(&file, hole, is_final)?;
                    }
                }
            }
        }

        if is_whole && is_synced {
            for kind in indexes.wrong(true) {
                self.derived(kind.path(self.dir, base_offset), "the index does not match its segment");
            }
            self.transactions(base_offset, &aborted)?;
        }
        Ok(())
    }

    fn index<E: index::Entry>(&mut self, base_offset: Offset, is_synced: bool) -> Result<Vec<E>, FileError> {
        let path = E::KIND.path(self.dir, base_offset);
        let content = io::read(&path)?;
        if is_synced && content.as_ref().is_none_or(|content| content.len() % E::SIZE_BYTES != 0) {
            self.derived(path, "the index is missing or truncated");
        }
        Ok(decode_index(&content.unwrap_or_default()))
    }

    /// Whether the missing offsets may be a gap left by compaction rather than damage.
    fn is_gap(&self, hole: &Hole) -> Result<bool, FileError> {
        Ok(hole.fault == Fault::Missing
            && (hole.offsets.end <= self.gaps_until
                || gaps::is_unverified(self.listing, self.last_stop, hole.offsets.end))
            && self.known.find(&hole.offsets).is_none()
            && self.listing.orphans(self.dir)?.range(hole.offsets.clone()).next().is_none())
    }

    /// Adds an unreadable range of a segment to the report: as damage if records were lost in it, and otherwise as a
    /// note. Returns false if there was nothing to report, because the range has no bytes and no lost records.
    fn hole(&mut self, file: &DiskFile, mut hole: Hole, is_final: bool) -> Result<bool, FileError> {
        let position = hole.bytes.start;
        let note = |reason| Finding { position: Some(position), ..Finding::new(file.path().into(), reason) };
        let content =
            file.read_readable(position, LEGACY_BYTES_MAX.min((hole.bytes.end - position) as usize))?;
        if legacy::is_legacy(&content) && legacy::take_batch(&mut content.into(), LEGACY_BYTES_MAX).is_ok() {
            self.report.notes.push(note("not checked: messages in a format from before Kafka 0.11"));
            return Ok(true);
        }

        if is_final {
            // Recovery takes no unreadable bytes for a torn tail, so they count as one record at least.
            let least = hole.offsets.start.plus(matches!(hole.fault, Fault::Unreadable(_)).into());
            hole.offsets.end = self.evidence.damaged_end(file, &hole)?.unwrap_or(least);
        }
        if hole.offsets.end > hole.offsets.start.max(self.last_stop.offsets.start) {
            let is_orphaned = self.listing.orphans(self.dir)?.contains(&hole.offsets.start);
            let damage = if is_orphaned {
                Damage::missing(self.dir, hole.offsets)
            } else {
                Damage::new(file.path().into(), &hole)
            };
            self.report.damage.push(damage.into());
        } else if hole.bytes.is_empty() {
            return Ok(false);
        } else if is_final {
            self.report.notes.push(note("a torn, unsynced tail, which the next start truncates"));
        } else {
            self.report.notes.push(note("unreadable bytes that hold no record of the log"));
        }
        Ok(true)
    }

    fn transactions(&mut self, base_offset: Offset, derived: &[AbortedTransaction]) -> Result<(), FileError> {
        let path = Kind::TransactionIndex.path(self.dir, base_offset);
        let stored = transaction_index::decode(&io::read(&path)?.unwrap_or_default());
        // Compare the `.txnindex` entries with those derived from the batches, but only for transactions that begin
        // at or after `complete_from`. Compaction or retention may have removed the first records of an earlier
        // transaction, so its derived first offset can legitimately differ from the stored one.
        let complete_from = self.gaps_until.max(self.listing.segments.first().copied().unwrap_or_default());
        let comparable = |entries: &[AbortedTransaction]| -> Vec<_> {
            let complete = entries.iter().filter(|entry| entry.first_offset >= complete_from);
            complete.map(|entry| (entry.producer_id, entry.first_offset, entry.last_offset)).collect()
        };
        if comparable(&stored) != comparable(derived) {
            self.derived(path, "the transaction index does not match its segment");
        }
        Ok(())
    }

    fn epochs(&mut self, is_readable: bool) {
        let mut rebuilt = self.epochs.clone();
        for (offsets, epoch) in self.runs.apply(&mut rebuilt) {
            let segment =
                self.listing.segments.range(..=offsets.start).next_back().copied().unwrap_or_default();
            let finding = Finding::new(Kind::Log.path(self.dir, segment), Fault::Epoch(epoch));
            self.report.damage.push(Finding { offsets: Some(offsets), ..finding });
        }
        let first = self.listing.segments.first().copied().unwrap_or_default();
        let start = first.max(self.last_stop.offsets.start);
        let synced = self.evidence.synced.min(self.end_offset);
        if !is_readable || rebuilt.common_end(&self.epochs, start, synced) < synced {
            self.derived(self.dir.join(EPOCHS), "the leader epochs do not match the log");
        }
    }

    fn side_files(&mut self) -> Result<(), FileError> {
        for &offset in self.listing.snapshots.range(..=self.evidence.synced) {
            if Producers::load(self.dir, offset)?.is_none() {
                self.derived(Kind::Snapshot.path(self.dir, offset), "the producer snapshot is unreadable");
            }
        }
        let path = self.dir.join(PARTITION_METADATA);
        let topic_id = io::read(&path)?.and_then(|content| partition_metadata::parse(&content));
        if topic_id.is_none() && self.end_offset > Offset(0) {
            self.report.damage.push(Finding::new(path, "the file is missing or names no topic id"));
        }
        Ok(())
    }
}
