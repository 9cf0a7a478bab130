//! Reads stored records in parts, for connections that cannot use `sendfile`.

use bytes::Bytes;

use super::transfer::SEND_TIMEOUT;
use super::{PartitionError, PartitionLog};
use crate::DirectoryUnavailable;
use crate::log::{SendError, Slice};

impl PartitionLog {
    /// Reads up to `max_bytes` of a slice of this log, after its first `skipped_bytes`.
    ///
    /// # Errors
    /// The outer error means that the file could not be read. The inner error means that the log was truncated.
    pub async fn read_part(
        &self,
        slice: &Slice,
        skipped_bytes: usize,
        max_bytes: usize,
    ) -> Result<Result<Bytes, SendError>, PartitionError> {
        if skipped_bytes.saturating_add(max_bytes) >= slice.size_bytes() {
            self.read_ahead(slice);
        }
        let slice = slice.clone();
        tokio::select! {
            biased;
            read = self.read_with(move |_| Ok(slice.read_part(skipped_bytes, max_bytes)?)) => read,
            true = self.reads_blocked_for(SEND_TIMEOUT) => {
                Err(DirectoryUnavailable::stalled(&self.place().directory.path).into())
            }
        }
    }
}
