//! The mistakes that a sweep can name.

use std::fmt;

/// What a workload did wrong with a file. A `String` is the name of an operation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::sweep) enum Mistake {
    // A mistake is declared before those that can explain it, because causes are merged in this order.
    FailedCall(String),
    FailedSync,
    /// A later write survived an incomplete one. That is a missing sync, unless the incomplete one fails alone too.
    ReorderedOrTorn,
    TornWrite,
    NotAtomic(String),
    Reordered,
    OverwrittenInPlace,
    CreatedInPlace,
    RemovedFirst,
    PartialWriteKept,
    AcknowledgedEarly(String),
    DataNotSynced,
    RenamedEarly,
    AttributesNotSynced,
    /// What happened to the name, such as `created`.
    NameNotSynced(&'static str),
    /// The rest of a short write failed unnoticed. A library below the workload may have returned only the count.
    ShortCountOrErrorIgnored,
    ErrorIgnored(String),
    ShortCountIgnored,
    SyncIgnored,
    SyncRetried,
    /// The fault, and the call that got it.
    Hang(String),
    FailsBeforeChange,
    FailsWithoutFault,
}

impl Mistake {
    /// Whether the check failed because only a part of some writes reached the disk.
    pub(super) fn is_partial_update(&self) -> bool {
        match self {
            Self::ReorderedOrTorn | Self::TornWrite | Self::Reordered => true,
            Self::NotAtomic(operation) => operation == "write",
            _ => false,
        }
    }

    /// Whether this mistake is only another sign of `other`, if a sweep finds both in one file.
    pub(in crate::sweep) fn is_explained_by(&self, other: &Self) -> bool {
        match self {
            // The disk stays full after a short write, so the workload stops at its next one.
            Self::FailedCall(operation) if *other == Self::ShortCountIgnored => operation == "write",
            // A workload that stops at an error leaves the same state as one that loses its power there.
            Self::FailedCall(_) | Self::FailedSync => matches!(
                other,
                Self::TornWrite
                    | Self::OverwrittenInPlace
                    | Self::CreatedInPlace
                    | Self::RemovedFirst
                    | Self::NotAtomic(_)
            ),
            Self::ReorderedOrTorn => {
                matches!(other, Self::TornWrite | Self::Reordered | Self::CreatedInPlace)
            }
            Self::TornWrite => match other {
                Self::NotAtomic(operation) => operation == "write",
                other => *other == Self::CreatedInPlace,
            },
            Self::NotAtomic(_) => *other == Self::CreatedInPlace,
            Self::ShortCountOrErrorIgnored => match other {
                Self::ErrorIgnored(operation) => operation == "write",
                other => *other == Self::ShortCountIgnored,
            },
            _ => false,
        }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNREPORTED: &str = "went unreported: the workload exited with 0";
        let text = match self {
            Self::FailedCall(operation) => &format!("a failed {operation} is not recovered from"),
            Self::FailedSync => "the changes that a failed sync lost are not recovered from",
            Self::TornWrite => "a torn write is not recovered from",
            Self::Reordered | Self::ReorderedOrTorn => {
                "unsynced changes reached the disk out of order: a sync between them is missing"
            }
            Self::OverwrittenInPlace => "overwritten in place",
            Self::CreatedInPlace => "created under its final name before its content was written",
            Self::RemovedFirst => "removed before its replacement was in place",
            Self::NotAtomic(operation) => {
                &format!("the update is not atomic: the state after this {operation} fails the check")
            }
            Self::PartialWriteKept => "a partial write was left in the file, and later writes followed it",
            Self::AcknowledgedEarly(operation) => &format!("acknowledged before its {operation} was done"),
            Self::DataNotSynced => "its data was not synced",
            Self::RenamedEarly => "renamed before its data was synced",
            Self::AttributesNotSynced => "its owner, permissions or extended attributes were not synced",
            Self::NameNotSynced(change) => &format!("{change}, but its directory was not synced"),
            Self::ErrorIgnored(operation) => &format!("an error from {operation} {UNREPORTED}"),
            Self::ShortCountIgnored | Self::ShortCountOrErrorIgnored => {
                &format!("a short count from write {UNREPORTED}")
            }
            Self::SyncIgnored => "a failed sync was ignored",
            Self::SyncRetried => "synced again after a failed sync, which does not write the lost changes",
            Self::Hang(fault) => &format!("the workload hangs after the fault {fault}"),
            Self::FailsBeforeChange => "the check fails before any change",
            Self::FailsWithoutFault => "the check fails without a fault",
        };
        formatter.write_str(text)
    }
}
