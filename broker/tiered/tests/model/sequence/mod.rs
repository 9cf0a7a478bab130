//! Defines a sequence, which is one test case of the model test: the cluster's set-up and the list of operations to
//! run on it.

mod generate;
mod operation;
mod shrink;

use std::fmt;

pub(crate) use generate::{generate, operation_names};
pub(crate) use operation::{
    AfterRemoval, Batch, Cleanup, ObjectDamage, Operation, Retention, Shutdown, StoreState, Tiering, Work,
};
pub(crate) use shrink::shrink;

/// A size for the ballast file (reserved disk space) that, once freed, suffices for replication, coordinator
/// writes and compaction.
pub(crate) const AMPLE_BALLAST_BYTES: u64 = 1536 << 10;

/// The settings that stay the same during a sequence.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    /// The number of replicas. Each is on its own node, which has two log directories.
    pub(crate) replicas: usize,
    pub(crate) segment_bytes: u64,
    pub(crate) ballast_bytes: u64,
    /// Whether a node's log directories share a filesystem.
    pub(crate) shares_disk: bool,
    /// Whether compaction and repair on a full disk must process a full segment in several steps.
    pub(crate) has_small_steps: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Sequence {
    pub(crate) setup: Setup,
    pub(crate) operations: Vec<Operation>,
}

impl fmt::Display for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "    {:?}", self.setup)?;
        self.operations.iter().try_for_each(|operation| writeln!(f, "    {operation:?}"))
    }
}
