//! Uploads the records that the store has lost, before a follower discards its log.

use std::ops::Range;

use futures::FutureExt as _;
use storage::PartitionError;
use storage::log::ReadError;
use wire::ids::{LeaderEpoch, Offset};

use super::RemoteLog;
use crate::RemoteError;

impl RemoteLog {
    /// Uploads the local records from `start` on that the store lacks, in the leader epoch `epoch`. The caller must
    /// have checked that the leader's log has the same history. Records that are damaged, or follow the start of an
    /// open transaction, cannot be uploaded, and are logged as lost.
    ///
    /// # Errors
    /// When the store or the log fails. The log may then hold the only copy of some records.
    pub async fn replace_lost_copies(&self, start: Offset, epoch: LeaderEpoch) -> Result<(), RemoteError> {
        let local = self.local();
        let history = &local.history;
        let mut from = start.max(history.local_start);
        if from >= history.end {
            return Ok(());
        }
        self.list_from(from).await?;
        while from < history.end {
            let copy = self.catalog.read().contiguous(from, history).next();
            if let Some(span) = copy {
                match self.confirm(&span.segment).await {
                    Ok(()) => from = span.offsets.end,
                    Err(error) if error.is_loss() => self.catalog.write().mark_broken(&span.segment),
                    Err(error) => return Err(error),
                }
            } else if let Some(kept) = self.tier.read_start(&self.paths).await?.filter(|kept| *kept > from) {
                from = kept;
            } else if let Some(offsets) = local.next_copy(from, history.end, true) {
                from = self.upload_readable(offsets, epoch).await?;
            } else {
                let next_copy = self.catalog.read().spans(from, history).next();
                let end = next_copy.map_or(history.end, |span| span.offsets.start);
                self.log_unsaved(from..end, "this replica does not know how a transaction ended");
                from = end;
            }
        }
        self.tier.store.confirm_identity().await
    }

    /// Uploads a first part of `offsets`, or skips the damage that they begin with. Returns the offset to go on from.
    async fn upload_readable(
        &self,
        offsets: Range<Offset>,
        epoch: LeaderEpoch,
    ) -> Result<Offset, RemoteError> {
        let Range { start, mut end } = offsets;
        tracing::warn!(partition = %self.log.topic_partition(), %start, %end, "remote storage has lost records; uploading them again");
        loop {
            let upload = self.begin_upload(start..end, epoch).await?;
            let intent = upload.intent;
            let Err(error) = self.upload(upload, &|_| async {}.boxed(), || ()).await else {
                // If the marker stays, the leader's cleanup deletes it.
                let _ = self.delete_intent(intent).await;
                let history = self.log.history();
                let uploaded = self.catalog.read().contiguous(start, &history).next();
                return uploaded.map(|span| span.offsets.end).ok_or(RemoteError::Gap(start));
            };
            // The error's range is wider than the listed damage if a transaction's marker is in it.
            let Some(damaged) = damaged_offsets(&error) else { return Err(error) };
            if start < damaged.start && damaged.start < end {
                end = damaged.start;
                continue;
            }
            if damaged.contains(&start) {
                end = end.min(damaged.end);
            }
            self.log_unsaved(start..end, "this replica's copy is damaged");
            return Ok(end);
        }
    }

    fn log_unsaved(&self, Range { start, end }: Range<Offset>, reason: &str) {
        tracing::error!(partition = %self.log.topic_partition(), %start, %end, reason, "remote storage has lost records that cannot be uploaded again");
    }
}

fn damaged_offsets(error: &RemoteError) -> Option<Range<Offset>> {
    let RemoteError::Local(error) = error else { return None };
    let PartitionError::Read(ReadError::Damaged(damage)) = &**error else { return None };
    Some(damage.offsets.clone())
}
