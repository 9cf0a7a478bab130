//! Lets requests that span several log directories stop waiting for one whose disk does not respond.

use std::time::Duration;

use super::PartitionLog;
use crate::DirectoryUnavailable;

/// How long a system call may block before fetches skip its log directory.
const BLOCKED: Duration = Duration::from_secs(1);

impl PartitionLog {
    /// Waits for `operation` on this log.
    ///
    /// # Errors
    /// When the directory stalls first. Work that was already queued still runs when the disk responds.
    pub async fn unless_stalled<T>(
        &self,
        operation: impl Future<Output = T>,
    ) -> Result<T, DirectoryUnavailable> {
        self.place().directory.unless_stalled(operation).await
    }

    /// Waits for `read` on this log. Returns `None` if reads in its directory are blocked and the broker has
    /// other directories to serve.
    pub async fn unless_reads_blocked<T>(&self, read: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = read => Some(done),
            true = self.reads_blocked_for(BLOCKED) => None,
        }
    }

    /// Waits until a read in this log's directory has been blocked for `duration`. Returns whether the broker has
    /// other log directories.
    pub(super) async fn reads_blocked_for(&self, duration: Duration) -> bool {
        let place = self.place();
        place.directory.reads.activity().blocked_for(duration).await;
        place.directory.has_siblings()
    }

    /// Waits until writes in this log's directory are blocked.
    pub async fn writes_blocked(&self) {
        self.place().directory.writes.activity().blocked_for(BLOCKED).await;
    }
}
