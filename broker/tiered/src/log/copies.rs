//! Uses remote segments to replace local records that are corrupt or being removed.

use std::time::Duration;

use storage::Supply;
use wire::ids::Offset;

use super::RemoteLog;
use crate::RemoteError;

impl RemoteLog {
    /// Lists the remote segments again, to discover any that other replicas have uploaded.
    ///
    /// # Errors
    /// When the store fails.
    pub async fn refresh(&self) -> Result<(), RemoteError> {
        self.list_all(Duration::ZERO).await
    }

    /// Reads remote batches to repair the local log, using the cached segment listing. Returns `Supply::Lacking` if
    /// remote storage has no intact copy of `from`. Unlike in a consumer's read, that is not reported as data loss,
    /// because the records may never have been uploaded.
    pub async fn supply(&self, mut from: Offset, max_bytes: usize) -> Supply {
        loop {
            match self.try_copies(from, &|span| self.read_span(span, max_bytes)).await {
                // The rest of this segment was compacted away, so continue with the next.
                Ok(records) if records.batches.is_empty() => from = records.next_offset,
                Ok(records) => return Supply::Batches(records.batches, records.next_offset),
                Err(error) if error.is_loss() => return Supply::Lacking,
                Err(_) => return Supply::Unreachable,
            }
        }
    }

    /// The first local offset that has no remote copy, as verified against the store now.
    ///
    /// # Errors
    /// When the store fails.
    pub async fn confirmed_end(&self) -> Result<Offset, RemoteError> {
        self.refresh().await?;
        let history = self.log.history();
        let spans: Vec<_> = self.catalog.read().contiguous(history.local_start, &history).collect();
        let mut end = history.local_start;
        for span in spans {
            match self.confirm(&span.segment).await {
                Ok(()) => end = span.offsets.end,
                Err(error) if error.is_loss() => break,
                Err(error) => return Err(error),
            }
        }
        self.tier.store.confirm_identity().await?;
        Ok(end)
    }
}
