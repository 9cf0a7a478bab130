//! The kinds of violation that the consistency checks report.

use super::Anomaly;
use crate::clients::workload::{Key, RecordId};

/// An [`Anomaly`], or a violation that a client history alone cannot show.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Finding {
    #[error(transparent)]
    Anomaly(#[from] Anomaly),
    #[error("key {key} has its value of {partition}:{offset} again, which {partition}:{deleted_at} deleted")]
    KeyReturned { key: Key, partition: i32, offset: i64, deleted_at: i64 },
    #[error("group {group} never got {record} at {partition}:{offset}")]
    Undelivered { group: String, record: RecordId, partition: i32, offset: i64 },
    #[error(
        "group {group} committed {partition}:{committed}, and {} {partition}:{offset}",
        if *is_resumption { "a member then resumed at" } else { "its coordinator now has" }
    )]
    CommitWentBack { group: String, partition: i32, committed: i64, offset: i64, is_resumption: bool },
    #[error("partition {partition} starts at offset {start}, although nothing may remove its records")]
    StartMoved { partition: i32, start: i64 },
    #[error("node {node} lacks {partition}:{offset}, which node {holder} has")]
    ReplicaLacks { partition: i32, offset: i64, node: i32, holder: i32 },
    #[error("nodes {} and {} have different records at {partition}:{offset}", nodes[0], nodes[1])]
    ReplicasDiffer { partition: i32, offset: i64, nodes: [i32; 2] },
}

impl Finding {
    /// The heading for findings of this kind.
    pub(super) const fn kind(&self) -> &'static str {
        match self {
            Self::Anomaly(Anomaly::Lost { .. }) => "lost records",
            Self::Anomaly(Anomaly::Misplaced { .. }) => "records at another offset than acknowledged",
            Self::Anomaly(Anomaly::Damaged { .. }) => "damaged records",
            Self::Anomaly(Anomaly::NeverSent { .. }) => "records that were never sent",
            Self::Anomaly(Anomaly::Aborted { .. }) => "reads of aborted records",
            Self::Anomaly(Anomaly::Disagreement { .. }) => "offsets with different records",
            Self::Anomaly(Anomaly::Duplicated { .. }) => "duplicated records",
            Self::Anomaly(Anomaly::Reordered { .. }) => "reordered records",
            Self::Anomaly(Anomaly::WentBack { .. }) => "reads of an earlier offset",
            Self::Anomaly(Anomaly::Intermediate { .. }) => "reads in open transactions",
            Self::Anomaly(Anomaly::Torn { .. }) => "partial transactions",
            Self::Anomaly(Anomaly::Skipped { .. }) => "skipped records",
            Self::KeyReturned { .. } => "deleted keys that returned",
            Self::Undelivered { .. } => "undelivered records",
            Self::CommitWentBack { .. } => "committed offsets that went back",
            Self::StartMoved { .. } => "log start offsets that moved",
            Self::ReplicaLacks { .. } => "records missing from a replica",
            Self::ReplicasDiffer { .. } => "records that differ between replicas",
        }
    }
}
