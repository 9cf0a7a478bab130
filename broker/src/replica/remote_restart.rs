//! Restarts a follower's log at the leader's local log start offset, when the records that the follower needs next
//! are only in remote storage.

use std::cmp::Ordering;
use std::sync::Arc;

use anyhow::Context as _;

use super::leader_offsets::LeaderOffsets;
use super::partition::Partition;
use super::role::Following;

impl Partition {
    /// Restarts the log in a background task, so that slow remote storage cannot delay the fetcher's other
    /// partitions.
    pub(super) fn restart_from_remote(self: &Arc<Self>, following: Following, leader: LeaderOffsets) {
        let Ok(restarting) = Arc::clone(&self.remote.restarting).try_lock_owned() else { return };
        let partition = Arc::clone(self);
        tokio::spawn(async move {
            if let Err(error) = partition.try_restart(following, &leader).await {
                tracing::warn!(partition = %partition.name(), %error, "cannot follow a leader whose older records are in remote storage");
            }
            drop(restarting);
        });
    }

    async fn try_restart(&self, following: Following, leader: &LeaderOffsets) -> anyhow::Result<()> {
        let remote = self.remote_log().context("remote.log.storage.system.enable is off on this broker")?;
        let start = leader.start().await.context("the leader did not report its log start offset")?;
        let local_start =
            leader.local_start().await.context("the leader did not report its local start offset")?;
        // Nothing to do if the log was already restarted since the fetch, or retention has deleted the remote
        // records.
        if self.log().end_offset() >= local_start || start >= local_start {
            return Ok(());
        }
        let compare_end = |epoch, end| async move {
            leader.compare_end(epoch, end).await.context("the leader did not report the end of an epoch")
        };
        let leader_has = |epoch, end| async move { compare_end(epoch, end).await.is_ok_and(Ordering::is_ge) };
        let mut restart = remote.find_restart(start, local_start, leader_has).await?;
        let offset = restart.history.end;
        // An epoch ends with the segment if the partition was rebuilt from remote storage.
        if compare_end(restart.history.epoch_at(offset.plus(-1)), offset).await?.is_le() {
            restart.producers = restart.producers.without_open_transactions();
        }
        // This log may have the last copy of records that the store has lost.
        let own = self.log().history();
        if start < own.end && compare_end(own.epoch_at(own.end.plus(-1)), own.end).await?.is_ge() {
            // The leader has offloaded them all, so they are committed.
            self.commit_until(following, own.end).await?;
            remote.replace_lost_copies(start, following.epoch).await?;
        }
        self.continue_after(following, restart).await?;
        tracing::info!(partition = %self.name(), %start, %offset, "truncated fully, and continuing after the remote records");
        Ok(())
    }
}
