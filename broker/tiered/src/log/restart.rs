//! Rebuilds a follower's leader epochs and producer state from remote storage, when the records that it needs are
//! no longer in the leader's local log.

use storage::{History, ProducerSnapshot};
use wire::ids::{LeaderEpoch, Offset};

use super::RemoteLog;
use crate::RemoteError;
use crate::layout::Segment;

/// The state from which a follower resumes fetching after the records in remote storage. It is passed to
/// [`PartitionLog::continue_after`](storage::PartitionLog::continue_after).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Restart {
    /// The offsets and epochs of the remote records.
    pub history: History,
    /// The producer state at the end of the remote records.
    pub producers: ProducerSnapshot,
}

impl RemoteLog {
    /// Returns the leader epochs and producer state from which a follower can resume fetching. They come from the
    /// first remote segment that matches the leader's log and ends at or after the leader's `local_start`. `start`
    /// is the leader's log start offset, and `leader_has` checks an epoch and end offset against the leader's log.
    ///
    /// # Errors
    /// When the store fails, or has no such segment intact.
    pub async fn find_restart<F: Future<Output = bool>>(
        &self,
        start: Offset,
        local_start: Offset,
        leader_has: impl Fn(LeaderEpoch, Offset) -> F,
    ) -> Result<Restart, RemoteError> {
        self.list_from(local_start).await?;
        let candidates: Vec<_> = self.catalog.read().ending_from(local_start).copied().collect();
        let mut loss = RemoteError::Gap(local_start.plus(-1));
        for segment in candidates {
            if segment.last_epoch == LeaderEpoch::NONE || leader_has(segment.last_epoch, segment.end).await {
                match self.restart_after(&segment, start).await {
                    Err(error) if error.is_loss() => loss = error,
                    restart => return restart,
                }
            }
        }
        Err(loss)
    }

    /// The producer state at `offset`, if a known remote segment of this log ends there.
    pub async fn producers_at(&self, offset: Offset) -> Option<ProducerSnapshot> {
        let history = self.log.history();
        let fits = |segment: &Segment| segment.end == offset && history.ends_with(offset, segment.last_epoch);
        let segment = self.catalog.read().ending_from(offset).copied().find(fits)?;
        let content = self.tier.store.get(&self.paths.snapshot(segment.id), None).await.ok()?;
        let producers = ProducerSnapshot::decode(&content)?;
        if history.epoch_at(offset) == segment.last_epoch {
            Some(producers)
        } else {
            Some(producers.without_open_transactions())
        }
    }

    async fn restart_after(&self, segment: &Segment, start: Offset) -> Result<Restart, RemoteError> {
        let epochs = self.manifest(segment).await?.epochs();
        let path = self.paths.snapshot(segment.id);
        let producers = ProducerSnapshot::decode(&self.tier.store.get(&path, None).await?);
        let producers = producers.ok_or_else(|| RemoteError::damaged(path, "its checksum does not match"))?;
        // Make the next use of the catalog list all remote segments again. The restarted log begins at the leader's
        // log start offset, and retention and reads need to know every segment from there on.
        self.is_listed.store(false, std::sync::atomic::Ordering::Release);
        Ok(Restart {
            history: History { start, local_start: segment.end, end: segment.end, epochs },
            producers,
        })
    }
}
