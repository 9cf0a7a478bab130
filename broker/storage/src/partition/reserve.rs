//! The operations that a log supports while its log directory is saturated (out of disk space).

use bytes::Bytes;
use wire::batch::Batches;
use wire::ids::LeaderEpoch;

use super::{LogError, PartitionError, PartitionLog};
use crate::DirectoryUnavailable;
use crate::clock::now_ms;
use crate::directory::{Access, ReserveUse, State};
use crate::log::{Appended, EpochGap, Incoming, Log, Origin};

impl PartitionLog {
    /// Whether the log's directory is saturated (out of disk space).
    #[must_use]
    pub fn is_saturated(&self) -> bool {
        self.at().directory.state() == State::Saturated
    }

    /// Returns the reason why the log cannot be read, or `None` if it can. Unlike [`unavailable`](Self::unavailable),
    /// this ignores a full log directory, which still serves reads.
    #[must_use]
    pub fn unreadable(&self) -> Option<DirectoryUnavailable> {
        let place = self.at();
        place.directory.check_responsive().and_then(|()| place.admit(Access::Administer)).err()
    }

    /// The result of the earlier append of an idempotent producer's batch, if this is a retry of one.
    pub async fn find_duplicate(&self, batch: Incoming) -> Option<Appended> {
        let find = move |log: &mut Log| Ok::<_, LogError>(log.find_duplicate(&batch));
        self.unless_stalled(self.write(Access::Administer, find)).await.ok()?.ok()?
    }

    /// Like [`append_follower`](Self::append_follower), but if the log directory is full, the append may use the
    /// directory's reserved space.
    ///
    /// # Errors
    /// As [`append_follower`](Self::append_follower), and when the reserve has no room for them.
    pub async fn append_follower_from_reserve(
        &self,
        batches: Bytes,
        epoch: LeaderEpoch,
    ) -> Result<Appended, PartitionError> {
        self.append_fetched_from_reserve(batches, Vec::new(), epoch).await
    }

    /// Like [`append_fetched`](Self::append_fetched), but if the log directory is full, the append may use the
    /// directory's reserved space.
    ///
    /// # Errors
    /// As [`append_follower_from_reserve`](Self::append_follower_from_reserve).
    pub async fn append_fetched_from_reserve(
        &self,
        batches: Bytes,
        gaps: Vec<EpochGap>,
        epoch: LeaderEpoch,
    ) -> Result<Appended, PartitionError> {
        let are_markers =
            || Batches::new(batches.clone()).flatten().all(|batch| batch.header.attributes.is_control());
        let purpose = if self.0.name.topic.is_internal() || are_markers() {
            ReserveUse::Replication
        } else {
            ReserveUse::CatchUp
        };
        let access = Access::Reserve(purpose);
        self.write(access, move |log| log.append_fetched(batches.clone(), &gaps, epoch, now_ms())).await
    }
}

/// The access that a leader append needs. Only coordinator writes may use a saturated directory's reserved space.
pub(super) fn leader_access(batches: &Incoming, origin: Origin) -> Access {
    match origin {
        Origin::Coordinator | Origin::NextEpoch => {
            let purpose =
                if batches.frees_space() { ReserveUse::Completion } else { ReserveUse::Coordination };
            Access::Reserve(purpose)
        }
        Origin::Client | Origin::Replication => Access::Append,
    }
}
