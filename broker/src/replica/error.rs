//! Why a replica did not do what was asked, and what Kafka calls that.

use kafka_protocol::ResponseError;
use storage::{DirectoryUnavailable, PartitionError, State};
use wire::ids::BrokerId;

/// Why a replica did not do what was asked.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// This broker has no such partition: the client asks for new metadata.
    #[error("this broker does not have the partition")]
    UnknownPartition,
    /// No topic has this id: the client asks for new metadata.
    #[error("no topic has this id")]
    UnknownTopicId,
    /// Another broker leads, or none: the client asks for new metadata.
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// The asker's metadata is old.
    #[error("the partition has a newer leader epoch")]
    FencedEpoch,
    /// The asker knows of a newer epoch than this broker: it tries again.
    #[error("the leader epoch is not known here yet")]
    UnknownEpoch,
    /// `acks=all` needs more replicas in sync; nothing was appended.
    #[error("{in_sync} replicas are in sync, but min.insync.replicas is {needed}")]
    TooFewInSync {
        /// In sync now.
        in_sync: usize,
        /// `min.insync.replicas`.
        needed: usize,
    },
    /// Appended, but not all in-sync replicas had it in time.
    #[error("timed out waiting for the in-sync replicas")]
    NotCommitted,
    /// The replica's directory is full or offline.
    #[error(transparent)]
    Directory(#[from] DirectoryUnavailable),
    /// The log has refused, or its directory.
    #[error(transparent)]
    Log(#[from] PartitionError),
}

impl ReplicaError {
    /// Kafka's code.
    #[must_use]
    pub fn response_error(&self) -> ResponseError {
        match self {
            Self::UnknownPartition => ResponseError::UnknownTopicOrPartition,
            Self::UnknownTopicId => ResponseError::UnknownTopicId,
            Self::NotLeader => ResponseError::NotLeaderOrFollower,
            Self::FencedEpoch => ResponseError::FencedLeaderEpoch,
            Self::UnknownEpoch => ResponseError::UnknownLeaderEpoch,
            Self::TooFewInSync { .. } => ResponseError::NotEnoughReplicas,
            Self::NotCommitted => ResponseError::RequestTimedOut,
            Self::Directory(_) => ResponseError::KafkaStorageError,
            Self::Log(error) => error.response_error(),
        }
    }

    /// Whether the replica's directory is full or offline.
    #[must_use]
    pub const fn is_of_directory(&self) -> bool {
        matches!(self, Self::Directory(_) | Self::Log(PartitionError::Unavailable(_)))
    }

    /// The message for a client. For a full disk it names the broker and the remedy, because the client's
    /// user can free space.
    #[must_use]
    pub fn explain(&self, me: BrokerId) -> String {
        match self {
            Self::Directory(why) | Self::Log(PartitionError::Unavailable(why))
                if why.state == State::Saturated =>
            {
                format!(
                    "broker {me} has no space left in its log directory {} and no other replica is in sync. Delete \
                     topics or shorten their retention, or add space: the broker then takes records again without a \
                     restart. This request can be retried until then.",
                    why.path.display()
                )
            }
            error => format!("broker {me}: {error}"),
        }
    }
}
