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
    /// For each source checked so far, whether it has the same record as this log right after the damaged range.
    confirmed: BTreeMap<usize, bool>,
    /// The largest high watermark among the sources that supplied records.
    committed: Offset,
    /// Why only part of the damaged range could be repaired, if so.
    shortfall: Option<RepairError>,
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
            repair,
            dropped: Vec::new(),
            suppliers: BTreeSet::new(),
            confirmed: BTreeMap::new(),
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
        if batches.is_empty() {
            return Ok(false);
        }
        let from = prepared.repair.wanted().start;
        self.confirm(prepared, source).await?;
        prepared.repair.add(batches, committed).await?;
        let has_grown = prepared.repair.wanted().start > from;
        if has_grown {
            prepared.suppliers.insert(source);
            prepared.committed = prepared.committed.max(committed);
        }
        Ok(has_grown)
    }

    /// Checks whether the source has the same leader epoch as this log at the first offset after the damaged range,
    /// and stores the result in the repair. A match proves that the two logs have not diverged before that offset.
    async fn confirm(&mut self, prepared: &mut Prepared, source: usize) -> Result<(), PartitionError> {
        if !prepared.confirmed.contains_key(&source) {
            let mut is_confirmed = false;
            if let Some((offset, epoch)) = prepared.repair.patch()?.anchor()
                && let Some((batches, _)) = self.sources.fetch(source, offset, 1).await
            {
                is_confirmed = BatchHeader::parse(&batches).is_ok_and(|header| header.leader_epoch == epoch);
            }
            prepared.confirmed.insert(source, is_confirmed);
        }
        prepared.repair.patch_mut()?.confirm_source(prepared.confirmed.get(&source) == Some(&true));
        Ok(())
    }

    /// The first offset in the damaged range that some source can supply, or the end of the range if there is
    /// none.
    async fn next_available(&mut self, prepared: &mut Prepared) -> Result<Offset, PartitionError> {
        let Range { start, end: mut available } = prepared.repair.wanted();
        for source in self.sources.indexes() {
            self.confirm(prepared, source).await?;
            let usable_from = |batches, committed| prepared.repair.usable_from(batches, committed);
            available = self.sources.next_readable(source, start..available, usable_from).await;
        }
        Ok(available)
    }
}
