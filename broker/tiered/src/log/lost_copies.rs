//! Uploads the records that the store has lost, before a follower discards its log.

use std::ops::Range;

use futures::FutureExt as _;
use wire::ids::{LeaderEpoch, Offset};

use super::RemoteLog;
use crate::RemoteError;

impl RemoteLog {
    /// Makes sure that the store has every readable and decided local record from `start` on, and uploads the others in
    /// the leader epoch `epoch`. The caller must have checked that the leader's log has the same history.
    ///
    /// # Errors
    /// When the store or the log fails. The log may then hold the only copy of some records.
    pub async fn replace_lost_copies(&self, start: Offset, epoch: LeaderEpoch) -> Result<(), RemoteError> {
        let mut from = start.max(self.log.local_start_offset());
        if from < self.log.last_stable_offset() {
            self.list_from(from).await?;
        }
        while let Some(readable) = self.readable_from(from) {
            let history = self.log.history();
            let copy = self.catalog.read().contiguous(readable.start, &history).next();
            let Some(span) = copy else {
                from = self.upload_again(readable, epoch).await?;
                continue;
            };
            match self.confirm(&span.segment).await {
                Ok(()) => from = span.offsets.end,
                Err(error) if error.is_loss() => self.catalog.write().mark_broken(&span.segment),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The first decided local records at or after `from` that are in one segment and not damaged.
    fn readable_from(&self, from: Offset) -> Option<Range<Offset>> {
        let local = self.local();
        let mut from = from.max(local.history.local_start);
        let mut end = local.stable;
        for damage in self.log.damage() {
            if damage.offsets.start > from {
                end = end.min(damage.offsets.start);
            } else {
                from = from.max(damage.offsets.end);
            }
        }
        local.next_copy(from, end, true)
    }

    /// Uploads `offsets` or their first part, unless they were deleted on purpose. Returns the offset to go on from.
    async fn upload_again(&self, offsets: Range<Offset>, epoch: LeaderEpoch) -> Result<Offset, RemoteError> {
        let first = offsets.start;
        if let Some(start) = self.tier.read_start(&self.paths).await?.filter(|start| *start > first) {
            return Ok(start);
        }
        tracing::warn!(partition = %self.log.topic_partition(), ?offsets, "remote storage has lost records; uploading them again");
        let intent = self.begin_upload(offsets, epoch).await?;
        self.upload(intent, &|_| async {}.boxed()).await?;
        // If the marker stays, the leader's cleanup deletes it.
        let _ = self.delete_intent(intent).await;

        let history = self.log.history();
        let uploaded = self.catalog.read().contiguous(first, &history).next();
        uploaded.map(|span| span.offsets.end).ok_or(RemoteError::Gap(first))
    }
}
