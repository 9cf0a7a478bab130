//! Repairs the damaged ranges of a log with records from its other copies.

mod compacted;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use wire::batch::BatchHeader;
use wire::ids::Offset;

pub use sources::{Sources, Supply};

use super::{PartitionError, PartitionLog, Repair};
use crate::log::{Traces, without_dropped};
use sources::TrackedSources;

const FETCH_BYTES: usize = 1 << 20;

/// What a repair does with damaged records that no source (a replica or remote storage) can supply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unsupplied {
    /// Leave the records marked as damaged.
    Keep,
    /// Drop the records if they were unsynced at a power loss, and every source has confirmed that it lacks them.
    DropUnsynced,
    /// Drop the records if every source has confirmed that it lacks them.
    Drop,
    /// Drop the records even if a source did not respond, or a transaction stays undecided.
    ForceDrop,
}

/// The reason why a range is still damaged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RepairError {
    /// The local log failed.
    #[error(transparent)]
    Log(#[from] PartitionError),
    /// No source that responded has the records.
    #[error("no reachable copy has the records")]
    NoCopy,
    /// The damaged range cannot be dropped safely. It may have held the markers of several transactions, and has too
    /// few offsets to write an abort marker for each. Holds the number of transactions that would get none.
    #[error(
        "the damaged records may include the marker of any of several transactions, and {0} could not be aborted"
    )]
    Undecidable(usize),
}

/// One attempt to repair a log. A source that fails is not asked again.
#[derive(Debug)]
pub struct Repairer<'a, S> {
    log: &'a PartitionLog,
    sources: TrackedSources<S>,
    unsupplied: Unsupplied,
    dropped: Vec<Range<Offset>>,
    /// What the earlier patches have found out about the log's compaction.
    traces: Option<Traces>,
}

/// The replacement batches for one damaged range, written but not yet installed in the log.
#[derive(Debug)]
pub struct Prepared {
    repair: Repair,
    dropped: Vec<Range<Offset>>,
    /// The sources that have supplied records.
    suppliers: BTreeSet<usize>,
    /// The first damaged offset.
    start: Offset,
    /// How each source checked so far compares with this log.
    agreements: BTreeMap<usize, Agreement>,
    /// The largest high watermark among the sources that supplied records.
    committed: Offset,
    /// Why only part of the damaged range could be repaired, if so.
    shortfall: Option<RepairError>,
}

/// What the records next to a damaged range say about a source's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Agreement {
    /// It has the same record right after the range, so the logs have not diverged before that.
    Confirmed,
    Unknown,
    /// It has another leader's record right before the range, so its later records do not continue this log.
    Diverged,
}

impl Prepared {
    /// Installs the replacement batches, unless the log has changed meanwhile. Adds any permanently dropped offset
    /// ranges to `dropped`.
    ///
    /// # Errors
    /// When the log cannot be written, or only part of the damaged range was repaired. A partial repair is still
    /// installed, because another replica may need those records for its own repair.
    pub async fn install(mut self, dropped: &mut Vec<Range<Offset>>) -> Result<(), RepairError> {
        if self.repair.install().await? {
            dropped.append(&mut self.dropped);
        }
        self.shortfall.map_or(Ok(()), Err)
    }
}

impl<'a, S: Sources> Repairer<'a, S> {
    /// Creates a repairer that tries `sources` in order.
    pub const fn new(log: &'a PartitionLog, sources: S, unsupplied: Unsupplied) -> Self {
        Self { log, sources: TrackedSources::new(sources), unsupplied, dropped: Vec::new(), traces: None }
    }

    /// The damaged offset ranges that this repair has permanently dropped so far.
    #[must_use]
    pub fn dropped(&self) -> &[Range<Offset>] {
        &self.dropped
    }

    /// The indexes of the sources that could not be reached, and so may still have the damaged records.
    #[must_use]
    pub const fn unreachable(&self) -> &BTreeSet<usize> {
        &self.sources.unreachable
    }

    /// Repairs every damaged range in `offsets`.
    ///
    /// # Errors
    /// When a range stays damaged.
    pub async fn repair(&mut self, offsets: &Range<Offset>) -> Result<(), RepairError> {
        while let Some(prepared) = self.prepare(offsets).await? {
            prepared.install(&mut self.dropped).await?;
        }
        Ok(())
    }

    /// Fetches and writes replacement batches for the first damaged range in `offsets`. `None` if no damage is
    /// left.
    ///
    /// # Errors
    /// When the log cannot be written, or a source fails before its records are known to fit this log.
    pub async fn prepare(&mut self, offsets: &Range<Offset>) -> Result<Option<Prepared>, RepairError> {
        let Some(repair) = self.log.begin_repair(offsets.clone()).await? else { return Ok(None) };
        // If the damage is at the start of a tiered log's local records, the producer snapshot there may have been
        // lost with the first segment. Fetch it from remote storage, because the earlier records are not on disk to
        // rebuild it from.
        let local_start = self.log.local_start_offset();
        if (self.log.start_offset().plus(1)..=local_start).contains(&repair.wanted().start)
            && let Some(producers) = self.sources.producers_at(local_start).await
        {
            self.log.restore_snapshot(local_start, producers).await?;
        }

        let mut prepared = Prepared {
            start: repair.wanted().start,
            repair,
            dropped: Vec::new(),
            suppliers: BTreeSet::new(),
            agreements: BTreeMap::new(),
            committed: Offset(0),
            shortfall: None,
        };
        match self.fill(&mut prepared).await {
            Err(RepairError::Log(error)) => return Err(error.into()),
            filled => prepared.shortfall = filled.err(),
        }
        self.match_compaction(&mut prepared).await?;
        Ok(Some(prepared))
    }

    async fn fill(&mut self, prepared: &mut Prepared) -> Result<(), RepairError> {
        while !prepared.repair.wanted().is_empty() {
            if self.copy(prepared).await? {
                continue;
            }
            let wanted = prepared.repair.wanted();
            let until = self.next_available(prepared).await?;
            if self.copy_whole_batch(prepared, until).await? {
                continue;
            }
            self.check_may_drop(&wanted)?;

            // After a power loss, let a transaction stay open if its marker was lost, as Kafka does.
            let may_stay_open = self.unsupplied == Unsupplied::DropUnsynced;
            let undecidable =
                prepared.repair.write(move |patch| patch.undecidable(until, may_stay_open)).await?;
            if undecidable > 0 && self.unsupplied != Unsupplied::ForceDrop {
                return Err(RepairError::Undecidable(undecidable));
            }
            prepared.repair.drop_until(until).await?;
            prepared.dropped.push(wanted.start..until);
        }
        Ok(())
    }

    fn check_may_drop(&self, offsets: &Range<Offset>) -> Result<(), RepairError> {
        let may_drop = match self.unsupplied {
            Unsupplied::Keep => false,
            Unsupplied::DropUnsynced => self.unreachable().is_empty() && self.is_power_loss(offsets.start),
            Unsupplied::Drop => self.unreachable().is_empty(),
            Unsupplied::ForceDrop => true,
        };
        if may_drop { Ok(()) } else { Err(RepairError::NoCopy) }
    }

    fn is_power_loss(&self, offset: Offset) -> bool {
        let damage = self.log.damage().into_iter().find(|damage| damage.offsets.contains(&offset));
        let Some((damage, config)) = damage.zip(self.log.config()) else { return false };
        damage.is_power_loss(self.log.end_offset(), config.flush_messages)
    }

    /// Copies the next batches from the first source that has them, or returns false. A source that has itself
    /// dropped the records as damaged is used only as a last resort.
    async fn copy(&mut self, prepared: &mut Prepared) -> Result<bool, PartitionError> {
        let from = prepared.repair.wanted().start;
        for takes_dropped in [false, true] {
            for source in self.sources.indexes() {
                let Some((batches, committed)) = self.sources.fetch(source, from, FETCH_BYTES).await else {
                    continue;
                };
                if self.add(prepared, source, without_dropped(batches, takes_dropped), committed).await? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Copies the next missing batch from a source whose log start offset, `offset`, is inside that batch. Such a
    /// source rejects a fetch at the batch's base offset, but returns the whole batch for a fetch at `offset`.
    async fn copy_whole_batch(
        &mut self,
        prepared: &mut Prepared,
        offset: Offset,
    ) -> Result<bool, PartitionError> {
        let wanted = prepared.repair.wanted();
        for source in self.sources.indexes().filter(|_| offset < wanted.end) {
            let Some((batches, committed)) = self.sources.fetch(source, offset, 1).await else { continue };
            let is_first =
                BatchHeader::parse(&batches).is_ok_and(|header| header.base_offset <= wanted.start);
            if is_first && self.add(prepared, source, batches, committed).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Adds fetched batches to the patch. Returns whether any were accepted.
    async fn add(
        &mut self,
        prepared: &mut Prepared,
        source: usize,
        batches: Bytes,
        committed: Offset,
    ) -> Result<bool, PartitionError> {
        if batches.is_empty() || self.compare(prepared, source).await? == Agreement::Diverged {
            return Ok(false);
        }
        let from = prepared.repair.wanted().start;
        prepared.repair.add(batches, committed).await?;
        let has_grown = prepared.repair.wanted().start > from;
        if has_grown {
            prepared.suppliers.insert(source);
            prepared.committed = prepared.committed.max(committed);
        }
        Ok(has_grown)
    }

    /// Compares the source's leader epochs with this log's next to the damaged range, and tells the patch the result.
    async fn compare(&mut self, prepared: &mut Prepared, source: usize) -> Result<Agreement, PartitionError> {
        let agreement = if let Some(known) = prepared.agreements.get(&source) {
            *known
        } else if let Some((offset, epoch)) = prepared.repair.patch()?.anchor()
            && let Some((batches, _)) = self.sources.fetch(source, offset, 1).await
            && BatchHeader::parse(&batches).is_ok_and(|header| header.leader_epoch == epoch)
        {
            Agreement::Confirmed
        } else if self.differs_at(source, prepared.start.plus(-1)).await {
            Agreement::Diverged
        } else {
            Agreement::Unknown
        };
        prepared.agreements.insert(source, agreement);
        prepared.repair.patch_mut()?.confirm_source(agreement == Agreement::Confirmed);
        Ok(agreement)
    }

    /// Whether the source and this log have batches of different leaders at `offset`. The high watermark cannot rule
    /// that out: it is kept outside the log's directory, which an older copy may have replaced.
    async fn differs_at(&mut self, source: usize, offset: Offset) -> bool {
        // The epoch of an empty batch may be a guess.
        let writer = |batches: Bytes| match BatchHeader::parse(&batches) {
            Ok(header) if header.record_count > 0 && header.base_offset <= offset => {
                Some(header.leader_epoch)
            }
            _ => None,
        };
        let own = self.log.read(offset, 1, self.log.end_offset(), true).await;
        let Some(own) = own.ok().and_then(|records| writer(records.into_bytes())) else { return false };
        let other = self.sources.fetch(source, offset, 1).await;
        other.and_then(|(batches, _)| writer(batches)).is_some_and(|other| other != own)
    }

    /// The first offset in the damaged range that some source can supply, or the end of the range if there is
    /// none.
    async fn next_available(&mut self, prepared: &mut Prepared) -> Result<Offset, PartitionError> {
        let Range { start, end: mut available } = prepared.repair.wanted();
        for source in self.sources.indexes() {
            if self.compare(prepared, source).await? == Agreement::Diverged {
                continue;
            }
            let usable_from = |batches, committed| prepared.repair.usable_from(batches, committed);
            available = self.sources.next_readable(source, start..available, usable_from).await;
        }
        Ok(available)
    }
}
