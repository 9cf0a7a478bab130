//! The errors of operations on a partition's log.

use kafka_protocol::ResponseError;

use crate::log::{AppendError, OpenError, ReadError};
use crate::{DirectoryUnavailable, FileError};

/// Why an operation on a partition's log failed.
#[derive(Debug, thiserror::Error)]
pub enum PartitionError {
    /// The log directory is full or offline. The controller moves the leadership, and the client retries.
    #[error(transparent)]
    Unavailable(#[from] DirectoryUnavailable),
    /// The log was deleted or moved concurrently. The caller should look it up again.
    #[error("the log is closed")]
    Closed,
    /// An internal error, whose cause has been logged. The operation may or may not have taken effect.
    #[error("internal error")]
    Internal,
    /// The batches are refused.
    #[error(transparent)]
    Append(AppendError),
    /// The read failed, for example because the offset is out of range or the records are damaged.
    #[error(transparent)]
    Read(ReadError),
}

impl PartitionError {
    /// The protocol error code.
    #[must_use]
    pub const fn response_error(&self) -> ResponseError {
        match self {
            Self::Unavailable(_) => ResponseError::KafkaStorageError,
            Self::Closed => ResponseError::NotLeaderOrFollower,
            Self::Internal => ResponseError::UnknownServerError,
            Self::Append(error) => error.response_error(),
            Self::Read(ReadError::OutOfRange { .. }) => ResponseError::OffsetOutOfRange,
            Self::Read(ReadError::Records(_)) => ResponseError::CorruptMessage,
            Self::Read(ReadError::Damaged(damage)) if damage.is_unrepairable => ResponseError::CorruptMessage,
            // This error is retriable: by the next attempt the records may be repaired, or the leader may have
            // changed.
            Self::Read(ReadError::File(_) | ReadError::Damaged(_)) => ResponseError::KafkaStorageError,
        }
    }
}

/// A log error, classified by who handles it.
pub(crate) enum LogError {
    /// An I/O error, which the directory handles.
    Disk(FileError),
    /// An error that is returned to the caller.
    Refused(PartitionError),
}

impl From<FileError> for LogError {
    fn from(error: FileError) -> Self {
        Self::Disk(error)
    }
}

impl From<AppendError> for LogError {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::File(error) => Self::Disk(error),
            refused => Self::Refused(PartitionError::Append(refused)),
        }
    }
}

impl From<ReadError> for LogError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::File(error) => Self::Disk(error),
            refused => Self::Refused(PartitionError::Read(refused)),
        }
    }
}

impl From<OpenError> for LogError {
    fn from(error: OpenError) -> Self {
        Self::Disk(error.into())
    }
}

/// Converts a failure to open a log into an I/O error. This includes corruption that cannot be repaired safely.
impl From<OpenError> for FileError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::File(error) => error,
            OpenError::Damaged { path, position, reason } => {
                let reason = format!("damaged at byte {position}: {reason}");
                Self::of("read", &path)(std::io::Error::new(std::io::ErrorKind::InvalidData, reason))
            }
        }
    }
}
