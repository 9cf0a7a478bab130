//! The cluster features and fault kinds that a soak run chooses from.

use std::fmt;

use clap::ValueEnum;

/// A property of a cluster or its workload, or a kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Feature {
    OneNode,
    TwoNodes,
    ThreeNodes,
    FourNodes,
    FiveNodes,
    OneReplica,
    TwoReplicas,
    ThreeReplicas,
    CombinedControllers,
    SeparateController,
    TwoDirectories,
    SharedFilesystem,
    Tiering,
    Compaction,
    Transactions,
    Security,
    ClassicGroup,
    ConsumerGroup,
    ShareGroup,
    StreamsGroup,

    // This variant and all later ones are fault kinds. `is_fault` relies on this order.
    ForeignFile,
    FullDisk,
    NoInodes,
    FullMetadata,
    SlowDisk,
    DiskErrors,
    Crash,
    Restart,
    Pause,
    Partition,
    Firewall,
    ClockStep,
    PowerLoss,
    WipedDisk,
    DeletedFiles,
    Corruption,
    LyingDisk,
    ChangedAddress,
    RestoredCopy,
    RunningCopy,
    UnmountedStore,
    FailingStore,
    Advice,
    ConfirmRemoval,
    DropDamaged,
    Reassignment,
    DirectoryMove,
    Retention,
    TopicChanges,
    Settings,

    // Only the scenario of a user has these.
    ApplicationPause,
    ApplicationCrash,
    ApplicationRestart,
    ClientFaults,
}

impl Feature {
    pub(crate) fn all() -> impl Iterator<Item = Self> + Clone {
        Self::value_variants().iter().copied()
    }

    /// Whether this feature is a fault, which can be left out of a run without changing the cluster.
    pub(crate) fn is_fault(self) -> bool {
        self >= Self::ForeignFile
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_possible_value().map_or(Ok(()), |value| f.pad(value.get_name()))
    }
}
