//! Repairs a damaged range of a log with records from the partition's other replicas.

use std::ops::Range;

use storage::{PartitionError, PartitionLog, Repair};
use wire::ids::{BrokerId, Offset};

use super::repair_source::{Fetched, RepairSource};

/// The handling of records that no replica supplies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unavailable {
    /// They stay damaged.
    Keep,
    /// They are dropped if every replica confirmed that it lacks them.
    Drop,
    /// They are dropped even if a replica did not respond.
    ForceDrop,
}

/// The reason why a range is still damaged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RepairError {
    #[error(transparent)]
    Log(#[from] PartitionError),
    /// Names the replicas that did not respond.
    #[error("no reachable replica has the records")]
    NoCopy(Vec<BrokerId>),
}

/// One attempt to repair a log.
pub(super) struct Repairer<'a> {
    pub(super) log: &'a PartitionLog,
    pub(super) sources: Vec<RepairSource>,
    pub(super) unavailable: Unavailable,
    /// The ranges that were given up so far.
    pub(super) dropped: Vec<Range<Offset>>,
}

impl Repairer<'_> {
    pub(super) async fn repair(&mut self, offsets: &Range<Offset>) -> Result<(), RepairError> {
        while let Some(mut repair) = self.log.begin_repair(offsets.clone()).await? {
            let mut dropped = Vec::new();
            let filled = self.fill(&mut repair, &mut dropped).await;
            // A part is installed too: another replica may need exactly that part.
            if repair.install().await? {
                self.dropped.append(&mut dropped);
            }
            filled?;
        }
        Ok(())
    }

    async fn fill(
        &mut self,
        repair: &mut Repair,
        dropped: &mut Vec<Range<Offset>>,
    ) -> Result<(), RepairError> {
        while !repair.wanted().is_empty() {
            if self.copy(repair).await? {
                continue;
            }
            self.check_may_drop()?;
            let (from, until) = (repair.wanted().start, self.next_available(repair).await);
            self.check_may_drop()?;
            repair.drop_until(until).await?;
            dropped.push(from..until);
        }
        Ok(())
    }

    fn check_may_drop(&self) -> Result<(), RepairError> {
        let unreachable: Vec<_> = self.sources.iter().filter_map(RepairSource::unreachable).collect();
        match self.unavailable {
            Unavailable::ForceDrop => Ok(()),
            Unavailable::Drop if unreachable.is_empty() => Ok(()),
            _ => Err(RepairError::NoCopy(unreachable)),
        }
    }

    /// Copies the next batches from the first replica that has them. False if none does.
    async fn copy(&mut self, repair: &mut Repair) -> Result<bool, PartitionError> {
        const FETCH_BYTES: i32 = 1 << 20;
        let from = repair.wanted().start;
        for source in &mut self.sources {
            if let Some(Fetched { batches, committed }) = source.fetch(from, FETCH_BYTES).await {
                repair.add(batches, committed).await?;
                if repair.wanted().start > from {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The first wanted offset from which a replica has records again; the end of the hole if none has any.
    async fn next_available(&mut self, repair: &Repair) -> Offset {
        let Range { start, end: mut available } = repair.wanted();
        for source in &mut self.sources {
            // The step doubles until a probe succeeds, and then the interval is halved.
            let (mut lacking, mut step) = (start, 1_i64);
            while lacking.plus(1) < available {
                let probe = lacking.plus(step.min((available.0 - lacking.0) / 2));
                let fetched = source.fetch(probe, 1).await;
                match fetched.and_then(|it| repair.usable_from(it.batches, it.committed)) {
                    Some(base) if base > start && base < available => available = base,
                    _ => (lacking, step) = (probe, step.saturating_mul(2)),
                }
            }
        }
        available
    }
}
