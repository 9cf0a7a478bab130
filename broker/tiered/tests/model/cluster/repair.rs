//! Repairs and `--drop-damaged`, as in `replica/{repair,repair_source,manager/damage}.rs`.

use std::ops::Range;

use bytes::Bytes;
use storage::log::ReadError;
use storage::{PartitionError, PartitionLog, Repair};
use wire::ids::Offset;

use super::Cluster;
use super::consume::FetchError;
use super::fetch::FETCH_BYTES;
use crate::model::failure::{Checked, fail};
use crate::model::machine::ready;

/// Each patch fills a hole or a segment, and no log has this many.
const PATCHES_MAX: usize = 300;

/// The handling of records that no replica supplies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unavailable {
    Keep,
    Drop,
    ForceDrop,
}

/// One attempt to repair a node's log.
struct Attempt {
    node: usize,
    unavailable: Unavailable,
    /// The other replicas that respond, those in the ISR first.
    sources: Vec<usize>,
    unreachable: Vec<usize>,
}

impl Cluster<'_> {
    /// Returns whether there was any damage.
    pub(super) fn repair(&mut self, node: usize, unavailable: Unavailable, pauses: bool) -> Checked<bool> {
        let Some(log) = self.replica(node).map(|replica| replica.log) else { return Ok(false) };
        self.install_paused_repair(node)?;
        let others = self.node_ids().filter(|other| *other != node);
        let (mut sources, unreachable): (Vec<_>, _) =
            others.partition(|other| self.replica(*other).is_some());
        sources.sort_by_key(|source| !self.isr.contains(source));
        let mut attempt = Attempt { node, unavailable, sources, unreachable };

        let damage = log.damage();
        for damage in &damage {
            self.repair_range(&mut attempt, &log, &damage.offsets, pauses)?;
            if self.nodes[node].process().repair.is_some() {
                break;
            }
        }
        Ok(!damage.is_empty())
    }

    pub(super) fn install_paused_repair(&mut self, node: usize) -> Checked<bool> {
        let Some(repair) = self.nodes[node].process().repair.take() else { return Ok(false) };
        self.install(node, repair)?;
        Ok(true)
    }

    fn install(&self, node: usize, repair: Repair) -> Checked {
        match ready(repair.install()) {
            // The log has moved meanwhile, and with it the patch's file.
            Err(PartitionError::Closed | PartitionError::Unavailable(_)) => Ok(()),
            installed => self.unless_impaired(node, installed).map(drop),
        }
    }

    fn repair_range(
        &mut self,
        attempt: &mut Attempt,
        log: &PartitionLog,
        offsets: &Range<Offset>,
        pauses: bool,
    ) -> Checked {
        let node = attempt.node;
        for _ in 0..PATCHES_MAX {
            let begun = self.unless_impaired(node, ready(log.begin_repair(offsets.clone())))?;
            let Some(mut repair) = begun.flatten() else { return Ok(()) };
            let filled = self.fill(attempt, &mut repair);
            let Some(is_filled) = self.unless_impaired(node, filled)? else { return Ok(()) };
            if is_filled && pauses {
                self.nodes[node].process().repair = Some(repair);
                return Ok(());
            }

            self.install(node, repair)?;
            if !is_filled && !attempt.unreachable.iter().any(|source| self.isr.contains(source)) {
                log.mark_unrepairable(offsets);
            }
            if !is_filled || self.is_impaired(node) {
                return Ok(());
            }
        }
        fail!(NoProgress, "node {node}: the repair of {offsets:?} does not end")
    }

    /// Returns whether the patch is complete.
    fn fill(&mut self, attempt: &mut Attempt, repair: &mut Repair) -> Result<bool, PartitionError> {
        while !repair.wanted().is_empty() {
            if self.copy_from_any(attempt, repair)? {
                continue;
            }
            if attempt.unavailable == Unavailable::Keep {
                return Ok(false);
            }
            let from = repair.wanted().start;
            let until = self.next_available(attempt, repair);
            if !attempt.unreachable.is_empty() {
                if attempt.unavailable == Unavailable::Drop {
                    return Ok(false);
                }
                self.oracle.allowed.lost.extend(from.0..until.0);
            }
            ready(repair.drop_until(until))?;
        }
        Ok(true)
    }

    fn copy_from_any(&mut self, attempt: &mut Attempt, repair: &mut Repair) -> Result<bool, PartitionError> {
        let from = repair.wanted().start;
        for source in attempt.sources.clone() {
            if let Some((batches, committed)) = self.ask(attempt, source, from, FETCH_BYTES) {
                ready(repair.add(batches, committed))?;
                if repair.wanted().start > from {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The first wanted offset from which a replica has records again; the end of the hole if none has any.
    fn next_available(&mut self, attempt: &mut Attempt, repair: &Repair) -> Offset {
        let Range { start, end } = repair.wanted();
        for probe in (start.0 + 1..end.0).map(Offset) {
            for source in attempt.sources.clone() {
                let fetched = self.ask(attempt, source, probe, 1);
                let base = fetched.and_then(|(batches, committed)| repair.usable_from(batches, committed));
                if let Some(base) = base.filter(|base| start < *base && *base < end) {
                    return base;
                }
            }
        }
        end
    }

    /// Batches of another replica and its high watermark; `None` if it lacks them or fails.
    fn ask(
        &mut self,
        attempt: &mut Attempt,
        source: usize,
        from: Offset,
        max_bytes: usize,
    ) -> Option<(Bytes, Offset)> {
        let log = self.replica(source)?.log;
        let committed = log.high_watermark();
        match self.read(source, from..log.end_offset(), max_bytes, false) {
            Ok(fetched) => return Some((fetched.batches, committed)),
            Err(FetchError::Local(PartitionError::Read(
                ReadError::Damaged(_) | ReadError::OutOfRange { .. },
            ))) => {}
            Err(FetchError::Remote(error)) if error.is_loss() => {}
            Err(_) => {
                attempt.sources.retain(|other| *other != source);
                attempt.unreachable.push(source);
            }
        }
        None
    }
}
