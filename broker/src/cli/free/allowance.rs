//! Limits what an unattended run deletes for each directory.

use std::collections::HashMap;

use super::disks::{Disk, Place};
use crate::pressure::advice::usage::Freed;

/// The space that deletions may still be expected to free in each directory. It starts a little above the need at the
/// first deletion. So a directory that fills again, or whose space does not return, costs no further records.
#[derive(Clone, Default)]
pub(super) struct Allowances(HashMap<Place, Allowance>);

impl Allowances {
    /// Whether the directory has had the space that it needed, in this run or before its backlog filled it again.
    pub(super) fn has_had_enough(&self, disk: &Disk) -> bool {
        disk.is_refilled || self.0.get(&disk.place).is_some_and(|allowance| !allowance.permits(disk.needed()))
    }

    pub(super) fn spend(&mut self, disk: &Disk, freed: Freed) {
        let allowance = self.0.entry(disk.place.clone()).or_insert(Allowance::new(disk.needed()));
        allowance.left = allowance.left.without(freed);
    }
}

#[derive(Clone)]
struct Allowance {
    left: Freed,
    /// The part above the first need, for deletions that free a little less than they promise.
    margin: Freed,
}

impl Allowance {
    const fn new(needed: Freed) -> Self {
        let left = needed.and_part(4);
        Self { left, margin: left.without(needed) }
    }

    fn is_spent(&self) -> bool {
        self.left == Freed::default()
    }

    /// A trim is sized by the present need. So once only the margin is left, a larger need gets none.
    fn permits(&self, needed: Freed) -> bool {
        if self.margin.covers(self.left) { !self.is_spent() && self.margin.covers(needed) } else { true }
    }
}
