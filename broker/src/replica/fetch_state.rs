//! A follower's fetch state for one partition.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use tokio::time::Instant;
use wire::client::Client;
use wire::ids::{BrokerId, LeaderEpoch, Offset};

use super::fetch_session::Key;
use super::leader_epochs::{LeaderEpochs, QueryConnection};
use super::leader_offsets::{LeaderOffsets, QueryError};
use super::partition::Partition;
use super::role::Following;
use super::throttle::Throttle;
use crate::network::Backoff;

/// The interval at which a throttled partition checks its quota again.
const RATE_CHECK: Duration = Duration::from_secs(1);

/// The log start offset, the log end offset and the latest epoch.
type Position = (Offset, Offset, LeaderEpoch);

/// The fetch state of a follower replica.
#[derive(Debug)]
pub(super) struct PartitionFetchState {
    pub(super) partition: Arc<Partition>,
    following: Following,
    /// The log position that was sent in the last fetch request.
    last_requested: Option<Position>,
    /// Whether the log ends below the leader's high watermark.
    lags: bool,
    /// The log end offset when the leader last returned OFFSET_MOVED_TO_TIERED_STORAGE.
    remote_from: Option<Offset>,
    epochs: LeaderEpochs,
    pub(super) backoff: Backoff,
}

impl PartitionFetchState {
    /// Creates the fetch state for replicating `partition` from `leader`. Returns `None` if the replica does not
    /// follow `leader`.
    pub(super) fn begin(partition: Arc<Partition>, leader: BrokerId, backoff: Backoff) -> Option<Self> {
        let following = partition.following().filter(|following| following.leader == leader)?;
        Some(Self {
            partition,
            following,
            last_requested: None,
            lags: true,
            remote_from: None,
            epochs: LeaderEpochs::default(),
            backoff,
        })
    }

    pub(super) fn key(&self) -> Key {
        (self.partition.id().topic_id.0, self.partition.name().partition)
    }

    /// Whether the replica still has the leader and leader epoch for which this fetch state was created.
    pub(super) fn follows(&self) -> bool {
        self.partition.following() == Some(self.following)
    }

    fn position(&self) -> Position {
        let log = self.partition.log();
        (log.start_offset(), log.end_offset(), log.latest_epoch().unwrap_or(LeaderEpoch::NONE))
    }

    /// Whether the log's position has changed since the last fetch request.
    pub(super) fn has_moved(&self) -> bool {
        self.last_requested != Some(self.position())
    }

    /// The end of the partition's throttle delay, if any. A replica that has caught up is never throttled,
    /// because that would delay producers.
    pub(super) fn throttled_until(&self, throttle: &Throttle, now: Instant) -> Option<Instant> {
        let is_throttled = self.lags && self.partition.throttled().as_follower();
        // Cap the delay at `RATE_CHECK`, so that a change of the quota takes effect soon.
        let until = throttle.closed_until(now).map(|until| until.min(now + RATE_CHECK));
        until.filter(|_| is_throttled)
    }

    /// Builds the partition's entry in the next fetch request.
    pub(super) fn wanted(&mut self, bytes_max: i32) -> FetchPartition {
        let position @ (start, end, epoch) = self.position();
        self.last_requested = Some(position);
        FetchPartition::default()
            .with_partition(self.partition.name().partition)
            .with_current_leader_epoch(self.following.epoch.0)
            .with_fetch_offset(end.0)
            .with_last_fetched_epoch(epoch.0)
            .with_log_start_offset(start.0)
            .with_partition_max_bytes(bytes_max)
    }

    /// Applies the leader's response. Returns whether the partition can be fetched again without a backoff.
    pub(super) async fn apply_response(
        &mut self,
        response: PartitionData,
        leader: &Arc<Client>,
        throttle: &Throttle,
    ) -> bool {
        let (partition, following) = (&self.partition, &self.following);
        let diverging = &response.diverging_epoch;
        let done = match ResponseError::try_from_code(response.error_code) {
            None if diverging.end_offset >= 0 => {
                let epoch = LeaderEpoch(diverging.epoch);
                let end = Offset(diverging.end_offset);
                partition.diverged(*following, epoch, end).await
            }
            None => {
                let committed = Offset(response.high_watermark);
                let start = Offset(response.log_start_offset);
                let records = response.records.unwrap_or_default();
                if partition.throttled().as_follower() {
                    throttle.pass(records.len(), Instant::now());
                }
                // The records are fetched again after the lookup, so that they do not stay in memory.
                let Some(gaps) = self.epochs.gaps(partition.log(), &records) else { return false };
                let has_records = !records.is_empty();
                let copied = partition.copied(*following, records, gaps, committed, start).await;
                // Other partitions may have filled the response. The answers are then needed for a later one.
                if has_records && copied.is_ok() {
                    self.epochs = LeaderEpochs::default();
                }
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
                // If the log end offset has moved since the last `OFFSET_MOVED_TO_TIERED_STORAGE` error, the follower
                // is making progress, so reset the backoff. With a growing backoff, the leader could delete another
                // local segment during every wait, and the follower would get this error forever.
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

    /// Whether the last response needs [a lookup](Self::look_up_epochs) before its records can be appended.
    pub(super) const fn needs_epochs(&self) -> bool {
        self.epochs.must_ask()
    }

    /// Asks the leader at `address` for the epochs of its compacted records. Returns whether that has succeeded.
    pub(super) async fn look_up_epochs(
        &mut self,
        connection: &mut QueryConnection,
        address: Option<(String, u16)>,
        fetching: Option<Arc<Client>>,
    ) -> bool {
        let asked = match address {
            Some(address) if self.follows() => self.ask_for_epochs(connection, address, fetching).await,
            _ => Ok(()),
        };
        if let Err(error) = &asked {
            tracing::info!(partition = %self.partition.name(), %error, "cannot find the leader epochs of compacted records");
            connection.close();
        }
        asked.is_ok()
    }

    /// Lets the partition be fetched again, whether its lookup has succeeded or not.
    pub(super) fn end_lookup(&mut self) {
        self.epochs.forget_gaps();
    }

    async fn ask_for_epochs(
        &mut self,
        connection: &mut QueryConnection,
        address: (String, u16),
        fetching: Option<Arc<Client>>,
    ) -> Result<(), QueryError> {
        let leader = self.leader_offsets(&connection.client(address, fetching).await?);
        self.epochs.ask(&leader).await
    }

    fn leader_offsets(&self, leader: &Arc<Client>) -> LeaderOffsets {
        LeaderOffsets {
            client: Arc::clone(leader),
            partition: self.partition.name().clone(),
            epoch: self.following.epoch,
        }
    }
}
