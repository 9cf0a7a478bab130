//! One partition's replica on this broker: its role, its log, and the requests that wait for it.

mod append;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use bytes::Bytes;
use metadata::controller::LogEnd;
use parking_lot::{Mutex, MutexGuard};
use storage::{EpochGap, LogConfig, PartitionError, PartitionLog};
use tiered::Restart;
use tokio::sync::{RwLock, mpsc};
use tokio::time::Instant;
use wire::ids::{BrokerEpoch, BrokerId, LeaderEpoch, Offset, TopicIdPartition, TopicPartition};

use super::dirty_partitions::{Subscribers, WakePolicy};
use super::error::ReplicaError;
use super::isr_changer::Proposal;
use super::leader_offsets::Comparison;
use super::purgatory::{OffsetSnapshot, Purgatory};
use super::remote::{RemotePart, RemoteStorage};
use super::role::{Assignment, Event, Following, Leadership, Role};
use super::statistics::Traffic;
use super::throttle::Throttled;
pub use append::{Acks, Appending};

/// A replica on this broker.
#[derive(Debug)]
pub struct Partition {
    id: TopicIdPartition,
    me: BrokerId,
    log: PartitionLog,
    /// The topic config last applied to the log.
    configured: Mutex<Option<LogConfig>>,
    role: Mutex<Role>,
    purgatory: Arc<Purgatory>,
    /// The follower fetch sessions to notify when this partition changes.
    subscribers: Subscribers,
    /// The log start offset at the last call of [`Self::announce_start`].
    announced_start: AtomicI64,
    throttled: Throttled,
    pub(crate) traffic: Arc<Traffic>,
    /// Whether this replica may keep replicating into the reserved space of its saturated (full) directory.
    uses_reserve: AtomicBool,
    pub(super) remote: RemotePart,
    /// Locked by the task that repairs the log.
    pub(super) repairing: Arc<tokio::sync::Mutex<()>>,
    /// Read-locked while an append is in flight. A role change takes the write lock, so that no record of an
    /// old epoch is written after those of a new one.
    appends: Arc<RwLock<()>>,
    proposals: mpsc::UnboundedSender<Proposal>,
}

impl Partition {
    /// Creates a replica that is neither leader nor follower yet. It sends ISR changes to `proposals`, one at a
    /// time.
    pub(super) fn new(
        id: TopicIdPartition,
        me: BrokerId,
        log: PartitionLog,
        proposals: mpsc::UnboundedSender<Proposal>,
        traffic: Arc<Traffic>,
        remote: Option<Arc<RemoteStorage>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            id,
            me,
            log,
            configured: Mutex::default(),
            role: Mutex::default(),
            purgatory: Arc::default(),
            subscribers: Subscribers::default(),
            announced_start: AtomicI64::default(),
            throttled: Throttled::default(),
            traffic,
            uses_reserve: AtomicBool::new(false),
            remote: RemotePart::new(remote),
            repairing: Arc::default(),
            appends: Arc::default(),
            proposals,
        })
    }

    /// The partition's name and topic id.
    #[must_use]
    pub fn id(&self) -> &TopicIdPartition {
        &self.id
    }

    /// The partition's topic name and index.
    #[must_use]
    pub fn name(&self) -> &TopicPartition {
        &self.id.topic_partition
    }

    /// The replica's log.
    #[must_use]
    pub fn log(&self) -> &PartitionLog {
        &self.log
    }

    /// The leader that this replica follows, if any.
    #[must_use]
    pub(crate) fn following(&self) -> Option<Following> {
        if let Role::Follower(following) = &*self.role() { Some(*following) } else { None }
    }

    /// Whether this replica is neither leader nor follower because its log directory is full or offline.
    #[must_use]
    pub fn is_impaired(&self) -> bool {
        matches!(&*self.role(), Role::Impaired(..))
    }

    /// Records a follower's fetch: its log starts at `start` and ends at `from`.
    pub fn fetched(
        self: &Arc<Self>,
        replica: BrokerId,
        broker_epoch: BrokerEpoch,
        (start, from): (Offset, Offset),
        eligible: bool,
    ) {
        self.step(Event::Fetched { replica, broker_epoch, from, start, eligible, now: Instant::now() });
    }

    /// Calls `read` with the leader state; `None` if this replica is not the leader.
    pub(crate) fn leading<T>(&self, read: impl FnOnce(&Leadership) -> T) -> Option<T> {
        self.role().leadership().map(read)
    }

    /// Whether this replica leads and its high watermark has reached the start of its epoch. Until then, the
    /// high watermark may be behind that of an earlier leader.
    pub(crate) fn knows_committed(&self) -> bool {
        self.leading(Leadership::knows_committed).unwrap_or_default()
    }

    fn role(&self) -> MutexGuard<'_, Role> {
        self.role.lock()
    }

    /// Applies an assignment from the metadata. Returns whether the role changed.
    pub(crate) async fn assign(self: &Arc<Self>, assignment: Assignment) -> bool {
        let _no_appends = self.appends.write().await;
        let begins = assignment.leader == Some(self.me)
            && self.leading(Leadership::epoch).is_none_or(|epoch| epoch < assignment.leader_epoch);
        // Record the epoch's start offset so that followers can detect divergence.
        if begins && let Err(error) = self.log.begin_epoch(assignment.leader_epoch).await {
            tracing::info!(partition = %self.name(), %error, "cannot become leader of the partition");
            return false;
        }
        let end = self.log.end_offset();
        let high_watermark = self.log.high_watermark();
        let me = self.me;
        let now = Instant::now();
        self.step(Event::Assigned { me, assignment, end, high_watermark, now })
    }

    /// Ends a follower's role, once its last append is done.
    pub(super) async fn stop_following(self: &Arc<Self>) {
        let _no_appends = self.appends.write().await;
        if self.following().is_some() {
            self.step(Event::Deleted);
        }
    }

    /// Sets whether this follower may keep replicating into the reserved space of its saturated (full) directory.
    pub(super) fn use_reserve(&self, is_allowed: bool) {
        self.uses_reserve.store(is_allowed, Ordering::Relaxed);
    }

    /// Applies the topic config to the log, if it has changed.
    pub(crate) async fn configure(&self, config: LogConfig) {
        let is_new = self.configured.lock().as_ref() != Some(&config);
        if is_new {
            match self.log.configure(config.clone()).await {
                Ok(()) => *self.configured.lock() = Some(config),
                Err(error) => {
                    tracing::debug!(partition = %self.name(), %error, "cannot apply the topic config to the log")
                }
            }
        }
    }

    /// Moves the high watermark, and has it checkpointed at once until it covers a record of the leader's `epoch`.
    /// Nothing else on the disk shows that this log outranks another replica's stale snapshot, which can end in an
    /// uncommitted record of a later epoch, or have a high watermark from before an unclean election.
    fn commit_replicated(&self, high_watermark: Offset, epoch: LeaderEpoch) {
        let last_committed = self.log.high_watermark().plus(-1);
        self.log.set_high_watermark(high_watermark);
        if self.log.epoch_at(last_committed) != Some(epoch) {
            self.log.request_checkpoint();
        }
    }

    /// Applies an event to the role, and carries out its effects. Returns whether the role changed.
    pub(crate) fn step(self: &Arc<Self>, event: Event) -> bool {
        let is_append = matches!(event, Event::Appended { .. });
        let is_fetch = matches!(event, Event::Fetched { .. } | Event::Ticked { .. });
        let mut role = self.role();
        let outcome = role.transition(event);
        if let Some(high_watermark) = outcome.high_watermark {
            match role.leadership() {
                Some(leader) if leader.has_followers() => {
                    self.commit_replicated(high_watermark, leader.epoch())
                }
                _ => self.log.set_high_watermark(high_watermark),
            }
        }
        drop(role);
        if outcome.role_changed {
            self.purgatory.wake_all();
        } else {
            self.purgatory.reached(self.reached());
        }
        if outcome.role_changed || is_append {
            self.subscribers.mark_dirty(WakePolicy::Now);
        } else if !is_fetch || outcome.high_watermark.is_some() {
            self.subscribers.mark_dirty(WakePolicy::Later);
        }
        if let Some(deadline) = outcome.wait_until {
            let partition = Arc::downgrade(self);
            tokio::spawn(async move {
                tokio::time::sleep_until(deadline).await;
                if let Some(partition) = partition.upgrade() {
                    partition.step(Event::Waited { now: deadline });
                }
            });
        }
        if let Some(change) = outcome.propose {
            // Ignore the result: sending fails only when the broker is stopping.
            let _ = self.proposals.send(Proposal { partition: Arc::clone(self), change });
        }
        outcome.role_changed
    }

    /// The log's current offsets.
    pub(crate) fn reached(&self) -> OffsetSnapshot {
        OffsetSnapshot {
            end: self.log.end_offset(),
            high_watermark: self.log.high_watermark(),
            last_stable: self.log.last_stable_offset(),
        }
    }

    /// The follower fetch sessions to notify when this partition changes.
    pub(crate) fn subscribers(&self) -> &Subscribers {
        &self.subscribers
    }

    /// Whether replication quotas apply to this replica.
    pub(crate) fn throttled(&self) -> &Throttled {
        &self.throttled
    }

    /// The requests that wait for this partition.
    pub(crate) fn purgatory(&self) -> &Arc<Purgatory> {
        &self.purgatory
    }

    /// Validates the request's current leader epoch.
    ///
    /// # Errors
    /// When it differs from the replica's, or `leader_only` is set and this replica is not the leader.
    pub fn check_epoch(&self, known: LeaderEpoch, leader_only: bool) -> Result<(), ReplicaError> {
        let epoch = match &*self.role() {
            Role::Leader(leader) => leader.epoch(),
            Role::Follower(following) if !leader_only => following.epoch,
            Role::Impaired(why, _) => return Err(why.clone().into()),
            _ => return Err(ReplicaError::NotLeader),
        };
        match known {
            LeaderEpoch::NONE => Ok(()),
            known if known < epoch => Err(ReplicaError::FencedEpoch),
            known if known > epoch => Err(ReplicaError::UnknownEpoch),
            _ => Ok(()),
        }
    }

    /// Appends batches fetched from the leader, if this replica still follows that leader in the same epoch.
    pub(super) async fn copied(
        &self,
        from: Following,
        batches: Bytes,
        gaps: Vec<EpochGap>,
        committed: Offset,
        leader_start: Offset,
    ) -> Result<(), ReplicaError> {
        let _in_flight = self.appends.read().await;
        self.check_following(from)?;
        self.log.truncate_incomparable(leader_start, from.epoch).await?;
        let appended = match (batches.is_empty(), self.uses_reserve.load(Ordering::Relaxed)) {
            (true, _) => Ok(()),
            (false, true) => self.log.append_fetched_from_reserve(batches, gaps, from.epoch).await.map(drop),
            (false, false) => self.log.append_fetched(batches, gaps, from.epoch).await.map(drop),
        };
        // Apply the leader's high watermark and log start offset even if the append failed for lack of space, because
        // advancing these offsets lets old segments be deleted.
        let end = self.log.end_offset();
        if committed.min(end) > self.log.high_watermark() {
            self.commit_replicated(committed.min(end), from.epoch);
        }
        if leader_start > self.log.start_offset() {
            self.log.set_start_offset(leader_start.min(end)).await?;
        }
        self.purgatory.reached(self.reached());
        Ok(appended?)
    }

    /// Advances the log start offset to the leader's, on a replica that stopped replicating because its disk is
    /// full.
    pub(super) async fn adopt_start(&self, leader_start: Offset) -> Result<(), PartitionError> {
        let _no_other_role = self.appends.read().await;
        if !self.is_impaired() || leader_start <= self.log.start_offset() {
            return Ok(());
        }
        if leader_start > self.log.end_offset() {
            return self.log.truncate_fully_and_start_at(leader_start).await;
        }
        // Raise the high watermark first, since it caps the log start offset. This is safe because records below
        // the leader's log start offset are never read again.
        self.log.set_high_watermark(self.log.high_watermark().max(leader_start));
        self.log.set_start_offset(leader_start).await.map(drop)
    }

    /// The latest epoch and the log end offset, which a leader compares with its own log.
    pub(super) fn position(&self) -> Option<LogEnd> {
        Some(LogEnd { epoch: self.log.latest_epoch()?, offset: self.log.end_offset() })
    }

    /// Does for a withdrawn replica what an empty fetch response does for a follower: it truncates a log that has
    /// diverged, or else raises its high watermark. `is_leader_current` tells whether the metadata still has the
    /// leader epoch of the comparison.
    pub(super) async fn adopt_comparison(
        &self,
        comparison: Comparison,
        is_leader_current: impl FnOnce() -> bool,
    ) -> Result<(), PartitionError> {
        let Comparison { leader, position, leader_end, committed } = comparison;
        let _no_other_role = self.appends.read().await;
        // The replica may have followed or led since the comparison.
        if !self.is_impaired() || self.position() != Some(position) || !is_leader_current() {
            return Ok(());
        }
        if leader_end < position {
            tracing::info!(partition = %self.name(), %leader, "a withdrawn replica has diverged from its leader");
            return self.truncate_diverged(leader, leader_end).await;
        }
        if let Some(committed) = committed
            && committed.min(position.offset) > self.log.high_watermark()
        {
            self.log.set_high_watermark(committed.min(position.offset));
            self.log.request_checkpoint();
        }
        Ok(())
    }

    /// Whether the records of `epoch` may lie in a damaged range of this log, which has `found` as the end of that
    /// epoch. Reporting a divergence would then make the reader truncate its intact copy.
    pub(crate) fn may_have_lost(&self, epoch: LeaderEpoch, found: (LeaderEpoch, Offset)) -> bool {
        let (found_epoch, end) = found;
        found_epoch < epoch && self.log.damage().iter().any(|damage| damage.offsets.end == end)
    }

    /// Advances the log start offset, at most to the high watermark, and notifies the followers. Returns the
    /// new offset.
    pub(crate) async fn set_start_offset(&self, offset: Offset) -> Result<Offset, PartitionError> {
        let start = self.log.set_start_offset(offset).await?;
        self.subscribers.mark_dirty(WakePolicy::Later);
        Ok(start)
    }

    /// Notifies the followers if the log start offset has moved since the last call.
    pub(super) fn announce_start(&self) {
        let start = self.log.start_offset().0;
        if self.announced_start.swap(start, Ordering::Relaxed) != start {
            self.subscribers.mark_dirty(WakePolicy::Later);
        }
    }

    /// Truncates the log at the point where it diverges from the leader's log (KIP-595). `epoch` and `end` are the
    /// diverging epoch and its end offset, as reported by the leader.
    pub(super) async fn diverged(
        &self,
        from: Following,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<(), ReplicaError> {
        let _in_flight = self.appends.read().await;
        self.check_following(from)?;
        Ok(self.truncate_diverged(from.leader, LogEnd { epoch, offset: end }).await?)
    }

    async fn truncate_diverged(&self, leader: BrokerId, leader_end: LogEnd) -> Result<(), PartitionError> {
        let LogEnd { epoch, offset: end } = leader_end;
        let own_end = self.log.end_offset_for_epoch(epoch).map_or(end, |(_, own_end)| own_end);
        let cut = end.min(own_end);
        tracing::info!(partition = %self.name(), %epoch, %cut, "truncating to the leader's diverging offset");
        let high_watermark = self.log.high_watermark();
        // Retention in a saturated directory also deletes records that were never committed, and moves the high
        // watermark past them.
        if cut.max(self.log.start_offset()) < high_watermark {
            tracing::error!(
                partition = %self.name(), %leader, %cut, %high_watermark,
                "truncating committed records that the elected leader lacks, as after an unclean election"
            );
        }
        self.log.truncate_to(cut).await?;
        Ok(())
    }

    /// Handles OFFSET_OUT_OF_RANGE by restarting the log at the leader's log start offset.
    pub(super) async fn out_of_range(
        &self,
        from: Following,
        leader_start: Offset,
    ) -> Result<(), ReplicaError> {
        let _in_flight = self.appends.read().await;
        self.check_following(from)?;
        if leader_start > self.log.end_offset() || self.log.latest_epoch().is_none() {
            tracing::info!(partition = %self.name(), %leader_start, "truncating fully and starting at the leader's log start offset");
            self.log.truncate_fully_and_start_at(leader_start).await?;
        }
        Ok(())
    }

    /// Raises the high watermark to `end`, which the leader is known to have committed.
    pub(super) async fn commit_until(&self, from: Following, end: Offset) -> Result<(), ReplicaError> {
        let _in_flight = self.appends.read().await;
        self.check_following(from)?;
        self.log.set_high_watermark(self.log.high_watermark().max(end));
        Ok(())
    }

    /// Discards the local log and restarts it after the records that are in remote storage.
    pub(super) async fn continue_after(&self, from: Following, restart: Restart) -> Result<(), ReplicaError> {
        let _in_flight = self.appends.read().await;
        self.check_following(from)?;
        Ok(self.log.continue_after(restart.history, restart.producers).await?)
    }

    /// Follows a leader whose log starts at `leader_start` and is all local, after tiering was disabled. Any later
    /// records that this replica has offloaded count as damaged until they are repaired from the leader.
    pub(super) async fn end_tiering(
        &self,
        from: Following,
        leader_start: Offset,
    ) -> Result<(), ReplicaError> {
        let _in_flight = self.appends.read().await;
        self.check_following(from)?;
        self.log.set_start_offset(leader_start.min(self.log.local_start_offset())).await?;
        Ok(self.log.lose_remote_records().await?)
    }

    fn check_following(&self, from: Following) -> Result<(), ReplicaError> {
        if self.following() == Some(from) { Ok(()) } else { Err(ReplicaError::FencedEpoch) }
    }
}
