//! Reconciles repaired records with the local log when the two replicas have compacted different records.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use wire::batch::{Batch, BatchHeader, Batches};
use wire::ids::Offset;

use super::{FETCH_BYTES, Prepared, RepairError, Repairer, Sources};
use crate::log::{Patch, Remaining, Superseded};
use crate::partition::Repair;

/// The next part of a source's log.
enum Part {
    /// Intact batches from the source replica that do not diverge from this log. Any offsets that they skip have no
    /// records at the source.
    Batches(Vec<Batch>),
    /// Offsets whose state at the source is unknown.
    Unknown(Range<Offset>),
}

impl<S: Sources> Repairer<'_, S> {
    pub(super) async fn match_compaction(&mut self, prepared: &mut Prepared) -> Result<(), RepairError> {
        let patch = prepared.repair.patch()?;
        if prepared.suppliers.is_empty() || patch.is_exact() || !patch.is_installable() {
            return Ok(());
        }
        // Remove the local records before the damaged range that the source replicas have compacted away, because the
        // fetched batches may lack their tombstones. If that rewrites the damaged segment itself, the prepared
        // replacement becomes stale and the repair starts over.
        let earlier = if patch.needs_pruning() { patch.earlier_segments() } else { Vec::new() };
        for offsets in earlier {
            for source in &prepared.suppliers {
                self.prune(*source, offsets.clone()).await?;
            }
        }

        let committed = prepared.committed;
        let mut traces = self.traces.take();
        let find =
            move |patch: &mut Patch| Ok((patch.find_superseded(committed, &mut traces)?, traces.take()));
        let found;
        (found, self.traces) = prepared.repair.write(find).await?;
        let Some(found) = found else { return Ok(()) };
        let found = Arc::new(Mutex::new(found));
        for source in &prepared.suppliers {
            self.read_later_records(*source, &mut prepared.repair, &found).await?;
        }
        Ok(prepared.repair.write(move |patch| patch.remove_superseded(&found.lock())).await?)
    }

    /// Removes the records among `offsets`, which are in one segment, that the source has compacted away.
    async fn prune(&mut self, source: usize, offsets: Range<Offset>) -> Result<(), RepairError> {
        let mut remaining = Remaining::among(offsets.clone());
        let mut rest = offsets;
        while !rest.is_empty() {
            match self.read_part(source, &mut rest).await? {
                Part::Batches(batches) => batches.iter().for_each(|batch| remaining.add(batch)),
                Part::Unknown(offsets) => remaining.keep(offsets),
            }
        }

        let first = remaining.offsets.start;
        let remaining = Arc::new(remaining);
        let compared = Arc::clone(&remaining);
        if !self.log.read_with(move |reader| Ok(reader.has_more_than(&compared)?)).await? {
            return Ok(());
        }
        let Some(mut pruning) = self.log.begin_patch(move |log| log.begin_pruning(first)).await? else {
            return Ok(());
        };
        pruning.write(move |patch| patch.prune(&remaining)).await?;
        // Fail this repair attempt if the segment has changed in the meantime. The next attempt compares it with the
        // source again.
        if pruning.install().await? { Ok(()) } else { Err(crate::PartitionError::Closed.into()) }
    }

    async fn read_later_records(
        &mut self,
        source: usize,
        repair: &mut Repair,
        found: &Arc<Mutex<Superseded>>,
    ) -> Result<(), RepairError> {
        let replayed = Arc::clone(found);
        repair.write(move |patch| patch.replay_into(&mut replayed.lock())).await?;
        let mut rest = repair.patch()?.end_offset()..self.log.end_offset();
        while !rest.is_empty() && found.lock().wants(rest.start) {
            match self.read_part(source, &mut rest).await? {
                Part::Batches(batches) => {
                    let found = Arc::clone(found);
                    let add = move |_: &mut _| {
                        batches.iter().for_each(|batch| found.lock().add(batch));
                        Ok(())
                    };
                    // Decode on a separate thread, so as not to block the async runtime.
                    repair.write(add).await?;
                }
                Part::Unknown(_) => found.lock().interrupt(),
            }
        }
        Ok(())
    }

    /// Reads from the source at the start of `rest`, and advances `rest` past what was read.
    async fn read_part(&mut self, source: usize, rest: &mut Range<Offset>) -> Result<Part, RepairError> {
        let log = self.log;
        let is_ours = |header: &BatchHeader| log.epoch_at(header.last_offset()) == Some(header.leader_epoch);
        let intact = |batches: Bytes| {
            let parsed = Batches::new(batches).map_while(Result::ok);
            parsed.take_while(move |batch| batch.verify_crc().is_ok() && is_ours(&batch.header))
        };

        let fetched = self.sources.fetch(source, rest.start, FETCH_BYTES).await;
        let mut batches: Vec<_> = fetched.into_iter().flat_map(|(batches, _)| intact(batches)).collect();
        batches.retain(|batch| batch.header.next_offset() > rest.start);
        if let Some(last) = batches.last() {
            rest.start = last.header.next_offset();
            return Ok(Part::Batches(batches));
        }

        let first_base = |batches, _| intact(batches).next().map(|batch| batch.header.base_offset);
        let readable = self.sources.next_readable(source, rest.clone(), first_base).await;
        if self.unreachable().contains(&source) {
            return Err(RepairError::NoCopy);
        }
        Ok(Part::Unknown(std::mem::replace(&mut rest.start, readable)..readable))
    }
}
