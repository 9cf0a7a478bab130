//! The errors of tiered storage, and their codes in the protocol.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use storage::PartitionError;
use wire::ids::Offset;

/// An error from uploading, reading or deleting records in remote storage.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RemoteError {
    /// A request to the object store failed. The string describes the cause.
    #[error("{0}")]
    Unavailable(String),
    /// An object that should exist does not.
    #[error("the remote object {0} is missing")]
    Missing(String),
    /// An object does not have the content that was written.
    #[error("the remote object {path} is damaged: {reason}")]
    Damaged {
        /// The path of the damaged object.
        path: String,
        /// The check that failed.
        reason: String,
    },
    /// No remote segment of this log has the offset.
    #[error("remote storage has no segment with offset {0}")]
    Gap(Offset),
    /// The log has offloaded records, but the object store has no objects for this partition.
    #[error(
        "the records before offset {0} were moved to remote storage, but it has no object of this partition. \
         Check remote.log.storage.url, and that a directory is mounted"
    )]
    WrongStore(Offset),
    /// The offset is before the log's start.
    #[error("offset {0} was deleted")]
    Deleted(Offset),
    /// The local log was truncated, compacted, repaired or moved while its records were being uploaded.
    #[error("the log was truncated or rewritten while it was copied")]
    Truncated,
    /// The local log failed.
    #[error(transparent)]
    Local(Arc<PartitionError>),
}

impl From<PartitionError> for RemoteError {
    fn from(error: PartitionError) -> Self {
        Self::Local(Arc::new(error))
    }
}

impl RemoteError {
    pub(crate) fn damaged(path: impl ToString, reason: impl ToString) -> Self {
        Self::Damaged { path: path.to_string(), reason: reason.to_string() }
    }

    /// Whether the error means that remote data is missing or corrupt, as opposed to temporarily unavailable.
    #[must_use]
    pub const fn is_loss(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Damaged { .. } | Self::Gap(_))
    }

    /// The protocol error code. As with local corruption, every error except data loss is retriable.
    #[must_use]
    pub fn response_error(&self) -> ResponseError {
        match self {
            Self::Unavailable(_) | Self::WrongStore(_) | Self::Truncated => ResponseError::KafkaStorageError,
            Self::Missing(_) | Self::Damaged { .. } | Self::Gap(_) => ResponseError::CorruptMessage,
            Self::Deleted(_) => ResponseError::OffsetOutOfRange,
            Self::Local(error) => error.response_error(),
        }
    }
}
