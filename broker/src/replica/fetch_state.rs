//! A partition that is copied from its leader.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use tokio::time::Instant;
use wire::client::Client;
use wire::ids::{BrokerId, LeaderEpoch, Offset};

use super::fetch_session::Key;
use super::leader_offsets::LeaderOffsets;
use super::partition::Partition;
use super::role::Following;
use super::throttle::Throttle;
use crate::network::Backoff;

/// The interval at which a throttled partition checks its quota again.
const RATE_CHECK: Duration = Duration::from_secs(1);

/// Where a log begins and ends, and the epoch of its last record.
type Position = (Offset, Offset, LeaderEpoch);

/// A replica that follows.
#[derive(Debug)]
pub(super) struct PartitionFetchState {
    pub(super) partition: Arc<Partition>,
    following: Following,
    /// The position in the last fetch request.
    named: Option<Position>,
    /// It does not have all that is committed.
    lags: bool,
    /// The log end offset when the leader last responded that the next records are only remote.
    remote_from: Option<Offset>,
    pub(super) backoff: Backoff,
}

impl PartitionFetchState {
    /// `None` where the replica does not follow that leader.
    pub(super) fn begin(partition: Arc<Partition>, leader: BrokerId, backoff: Backoff) -> Option<Self> {
        let following = partition.following().filter(|following| following.leader == leader)?;
        Some(Self { partition, following, named: None, lags: true, remote_from: None, backoff })
    }

    pub(super) fn key(&self) -> Key {
        (self.partition.id().topic_id.0, self.partition.name().partition)
    }

    /// Whether the replica still follows that leader, in the same epoch.
    pub(super) fn follows(&self) -> bool {
        self.partition.following() == Some(self.following)
    }

    fn position(&self) -> Position {
        let log = self.partition.log();
        (log.start_offset(), log.end_offset(), log.latest_epoch().unwrap_or(LeaderEpoch::NONE))
    }

    /// Whether the leader was last asked for something else than what comes next now.
    pub(super) fn has_moved(&self) -> bool {
        self.named != Some(self.position())
    }

    /// Until when the partition has to wait, where copying it is held back. One that has caught up never
    /// waits: its producers would.
    pub(super) fn throttled_until(&self, throttle: &Throttle, now: Instant) -> Option<Instant> {
        let is_throttled = self.lags && self.partition.throttled().as_follower();
        // The rate may change meanwhile.
        let until = throttle.closed_until(now).map(|until| until.min(now + RATE_CHECK));
        until.filter(|_| is_throttled)
    }

    /// The next fetch of this partition.
    pub(super) fn wanted(&mut self, bytes_max: i32) -> FetchPartition {
        let position @ (start, end, epoch) = self.position();
        self.named = Some(position);
        FetchPartition::default()
            .with_partition(self.partition.name().partition)
            .with_current_leader_epoch(self.following.epoch.0)
            .with_fetch_offset(end.0)
            .with_last_fetched_epoch(epoch.0)
            .with_log_start_offset(start.0)
            .with_partition_max_bytes(bytes_max)
    }

    /// Says whether the partition can be fetched on at once.
    pub(super) async fn take(
        &mut self,
        answer: PartitionData,
        leader: &Arc<Client>,
        throttle: &Throttle,
    ) -> bool {
        let Self { partition, following, .. } = &*self;
        let diverging = &answer.diverging_epoch;
        let done = match ResponseError::try_from_code(answer.error_code) {
            None if diverging.end_offset >= 0 => {
                let epoch = LeaderEpoch(diverging.epoch);
                let end = Offset(diverging.end_offset);
                partition.diverged(*following, epoch, end).await
            }
            None => {
                let committed = Offset(answer.high_watermark);
                let start = Offset(answer.log_start_offset);
                let records = answer.records.unwrap_or_default();
                if partition.throttled().as_follower() {
                    throttle.pass(records.len(), Instant::now());
                }
                let copied = partition.copied(*following, records, committed, start).await;
                self.lags = self.partition.log().end_offset() < committed;
                copied
            }
            Some(ResponseError::OffsetOutOfRange) => match self.leader_offsets(leader).start().await {
                Some(start) => {
                    let done = partition.out_of_range(*following, start).await;
                    if done.is_ok() && !self.has_moved() {
                        return false;
                    }
                    done
                }
                None => return false,
            },
            Some(ResponseError::OffsetMovedToTieredStorage) => {
                let end = partition.log().end_offset();
                partition.restart_from_remote(*following, self.leader_offsets(leader));
                // A restart that has moved the log was no failure. A long backoff would let the leader offload
                // its next segment first, each time, and the follower would never catch up.
                if self.remote_from.replace(end) != Some(end) {
                    self.backoff.reset();
                }
                return false;
            }
            Some(ResponseError::CorruptMessage) if self.backoff.failures().is_power_of_two() => {
                let leader = following.leader;
                let offset = partition.log().end_offset();
                tracing::warn!(partition = %partition.name(), %leader, %offset, "replication is blocked by damaged records on the leader");
                return false;
            }
            Some(error) => {
                tracing::debug!(partition = %partition.name(), %error, "the leader does not serve a partition yet");
                return false;
            }
        };
        if let Err(error) = &done {
            tracing::info!(partition = %self.partition.name(), %error, "cannot copy a partition");
        }
        done.is_ok()
    }

    fn leader_offsets(&self, leader: &Arc<Client>) -> LeaderOffsets {
        LeaderOffsets {
            client: Arc::clone(leader),
            partition: self.partition.name().clone(),
            epoch: self.following.epoch,
        }
    }
}
