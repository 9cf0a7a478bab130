//! Replica errors and their Kafka error codes.

use kafka_protocol::ResponseError;
use storage::{DirectoryUnavailable, PartitionError, State};
use wire::ids::BrokerId;

/// The reason why an operation on a replica failed.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// This broker has no such partition. The client should refresh its metadata.
    #[error("this broker does not have the partition")]
    UnknownPartition,
    /// No topic has this id. The client should refresh its metadata.
    #[error("no topic has this id")]
    UnknownTopicId,
    /// This replica is not the leader. The client should refresh its metadata.
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// The request's leader epoch is older than the replica's.
    #[error("the partition has a newer leader epoch")]
    FencedEpoch,
    /// The request's leader epoch is newer than the replica's. The client should retry.
    #[error("the leader epoch is not known here yet")]
    UnknownEpoch,
    /// `acks=all` needs more replicas in sync; nothing was appended.
    #[error("{in_sync} replicas are in sync, but min.insync.replicas is {needed}")]
    TooFewInSync {
        /// The number of in-sync replicas.
        in_sync: usize,
        /// `min.insync.replicas`.
        needed: usize,
    },
    /// The records were appended, but not committed before the timeout.
    #[error("timed out waiting for the in-sync replicas")]
    NotCommitted,
    /// The replica's directory is full or offline.
    #[error(transparent)]
    Directory(#[from] DirectoryUnavailable),
    /// The log or its directory returned an error.
    #[error(transparent)]
    Log(#[from] PartitionError),
}

impl ReplicaError {
    /// The Kafka error code.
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

    /// Returns the error message for a client. If the disk is full, the message names the broker and says how to free
    /// space, because the person running the client may be able to do so.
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
