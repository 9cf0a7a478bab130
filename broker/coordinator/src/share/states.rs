//! The share coordinator for one partition of `__share_group_state`.
//!
//! The log holds a snapshot of each share partition, followed by updates. Records that precede every share
//! partition's latest snapshot are redundant, and [`ShareStates::take_redundant`] tells the broker to delete them.
//! Old snapshots are rewritten at the end of the log, so that an idle share partition does not block this pruning.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kafka_protocol::ResponseError;
use wire::ids::{LeaderEpoch, Offset, ProducerId, TopicId};
use wire::records::share_state::{SharePartitionKey, ShareStateRecord, ShareUpdateValue, StateBatch};

use super::state::{ShareState, UNINITIALIZED_OFFSET, UNKNOWN_COUNT};
use crate::journal::{AppendError, Appended, Content, CoordinatorShard, Entry, Millis, Record, Reply};

/// The number of updates between snapshots (`share.coordinator.snapshot.update.records.per.snapshot`).
const CHANGES_MAX: u32 = 500;

/// The maximum number of old snapshots to rewrite at once. With many share partitions, rewriting one at a time would
/// not keep up with the log's growth.
const RENEWALS_MAX: usize = 64;

/// The default of Kafka's `share.coordinator.state.topic.prune.interval.ms`.
const PRUNE_INTERVAL_MS: Millis = 300_000;

/// Limits on the obsolete records in the log.
#[derive(Clone, Copy, Debug)]
struct PruneLimits {
    /// A snapshot this many records behind the log end is rewritten, so that the log can be pruned.
    behind_max: usize,
    /// Scales the rewrite threshold with the number of share partitions: a snapshot is too old only if it trails
    /// the log end by this many records per share partition. Otherwise the rewrites alone could push other snapshots
    /// over the threshold, in an endless loop.
    behind_per_snapshot: usize,
    /// The minimum number of records to prune at once.
    trim_min: i64,
}

impl PruneLimits {
    const USUAL: Self = Self { behind_max: 20_000, behind_per_snapshot: 4, trim_min: 5_000 };
    const SHORT_OF_SPACE: Self = Self { behind_max: 64, behind_per_snapshot: 2, trim_min: 32 };
}

type ResultReply<T> = Reply<Result<T, ResponseError>>;

/// The state that a partition's leader persists.
#[derive(Clone, Debug)]
pub struct StateWrite {
    /// The state epoch or write token that the leader read.
    pub state_epoch: i32,
    /// The writer's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The new start offset; -1 leaves it unchanged.
    pub start: Offset,
    /// The delivery states of records at or after the start offset.
    pub batches: Vec<StateBatch>,
}

/// An operation on one share partition.
#[derive(Debug)]
enum Operation {
    Initialize { state_epoch: i32, start: Offset, created_at: Millis, reply: ResultReply<()> },
    Read { leader_epoch: LeaderEpoch, reply: ResultReply<ShareState> },
    Write { write: StateWrite, complete_count: i32, reply: ResultReply<()> },
    Delete { reply: ResultReply<()> },
    Describe { reply: Reply<Option<ShareState>> },
}

/// The action to take once a change is committed.
#[derive(Debug)]
pub struct PostCommit(SharePartitionKey, Step);

#[derive(Debug)]
enum Step {
    /// A ShareSnapshot record.
    Snapshot { state: ShareState, reply: Option<ResultReply<()>> },
    /// A ShareUpdate record.
    Update { value: ShareUpdateValue, update_reply: UpdateReply },
    /// A tombstone.
    Deleted { reply: ResultReply<()> },
}

#[derive(Debug)]
enum UpdateReply {
    Written(ResultReply<()>),
    Read(ResultReply<ShareState>),
}

#[derive(Debug, Default)]
struct Slot {
    /// The committed state; `None` until the share partition is initialized.
    state: Option<ShareState>,
    snapshot_epoch: i32,
    snapshot_at: Offset,
    changes: u32,
    /// Whether a write is in flight. Other operations queue behind it.
    writing: bool,
    waiting: VecDeque<Operation>,
}

/// The share partitions of one partition of `__share_group_state`.
#[derive(Debug, Default)]
pub struct ShareStates {
    slots: BTreeMap<SharePartitionKey, Slot>,
    /// The log offset of each share partition's snapshot, oldest first.
    snapshots: BTreeSet<(Offset, SharePartitionKey)>,
    /// The offset after the last record that was replayed or committed.
    end: Offset,
    /// The last offset that [`Self::take_redundant`] returned.
    pruned_to: Offset,
    is_short_of_space: bool,
    /// The time of the next periodic pruning, which runs even if the log has grown very little.
    prune_at: Option<Millis>,
    /// The offset up to which the periodic pruning deletes the log.
    prune_target: Offset,
    last_created_at: Millis,
    wall_offset_ms: Millis,
    entries: Vec<Entry<PostCommit>>,
}

impl ShareStates {
    /// InitializeShareGroupState: creates or resets a share partition's state.
    pub fn initialize(
        &mut self,
        key: SharePartitionKey,
        state_epoch: i32,
        start: Offset,
        reply: ResultReply<()>,
        now: Millis,
    ) {
        let created_at = (now + self.wall_offset_ms).max(self.last_created_at + 1);
        self.last_created_at = created_at;
        self.enqueue(key, Operation::Initialize { state_epoch, start, created_at, reply }, now);
    }

    /// Handles `ReadShareGroupState` from the partition leader with `leader_epoch`, and fences leaders with older
    /// epochs.
    pub fn read(
        &mut self,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
        reply: ResultReply<ShareState>,
        now: Millis,
    ) {
        self.enqueue(key, Operation::Read { leader_epoch, reply }, now);
    }

    /// Handles version 0 of `WriteShareGroupState`, which has no count of completed deliveries.
    pub fn write(&mut self, key: SharePartitionKey, write: StateWrite, reply: ResultReply<()>, now: Millis) {
        self.write_with_count(key, write, UNKNOWN_COUNT, reply, now);
    }

    /// Handles `WriteShareGroupState`. `complete_count` is the number of acknowledged or archived records at or after
    /// the start offset.
    pub fn write_with_count(
        &mut self,
        key: SharePartitionKey,
        write: StateWrite,
        complete_count: i32,
        reply: ResultReply<()>,
        now: Millis,
    ) {
        self.enqueue(key, Operation::Write { write, complete_count, reply }, now);
    }

    /// Handles `DeleteShareGroupState`. Deleting state that does not exist also succeeds.
    pub fn delete(&mut self, key: SharePartitionKey, reply: ResultReply<()>, now: Millis) {
        self.enqueue(key, Operation::Delete { reply }, now);
    }

    /// Returns a share partition's committed state, as needed for `ReadShareGroupStateSummary`.
    #[must_use]
    pub fn get(&self, key: &SharePartitionKey) -> Option<&ShareState> {
        self.slots.get(key)?.state.as_ref()
    }

    /// Like [`Self::get`], but responds only after the share partition's queued operations have completed.
    pub fn describe(&mut self, key: SharePartitionKey, reply: Reply<Option<ShareState>>, now: Millis) {
        self.enqueue(key, Operation::Describe { reply }, now);
    }

    /// Deletes every group's state for a deleted topic.
    pub fn forget_topic(&mut self, topic: TopicId, now: Millis) {
        let keys: Vec<_> = self.slots.keys().filter(|key| key.topic_id == topic).cloned().collect();
        for key in keys {
            let (reply, _receiver) = Reply::channel();
            self.delete(key, reply, now);
        }
    }

    /// The offset below which the log can be deleted, if pruning is due.
    pub fn take_redundant(&mut self) -> Option<Offset> {
        let is_due = self.has_errands();
        self.pruned_to = if is_due { self.redundant() } else { self.pruned_to };
        is_due.then_some(self.pruned_to)
    }

    /// Sets whether any replica of this log is on a full disk. While one is, the log is pruned more aggressively to
    /// free space.
    pub fn set_short_of_space(&mut self, is_short: bool, now: Millis) {
        self.is_short_of_space = is_short;
        self.renew_oldest(now);
    }

    const fn prune_limits(&self) -> PruneLimits {
        if self.is_short_of_space { PruneLimits::SHORT_OF_SPACE } else { PruneLimits::USUAL }
    }

    fn redundant(&self) -> Offset {
        self.snapshots.first().map_or(self.end, |(at, _)| *at)
    }

    fn enqueue(&mut self, key: SharePartitionKey, operation: Operation, now: Millis) {
        self.slots.entry(key.clone()).or_default().waiting.push_back(operation);
        self.advance(&key, now);
    }

    /// Runs queued operations until one needs a log write.
    fn advance(&mut self, key: &SharePartitionKey, now: Millis) {
        while let Some(slot) = self.slots.get_mut(key).filter(|slot| !slot.writing)
            && let Some(operation) = slot.waiting.pop_front()
        {
            if let Some((record, step)) = slot.execute(key, operation, now + self.wall_offset_ms) {
                slot.writing = true;
                self.push(key, record, step);
            }
        }
        if self.slots.get(key).is_some_and(|slot| slot.state.is_none() && !slot.writing) {
            let removed = self.slots.remove(key);
            debug_assert!(removed.is_some_and(|slot| slot.waiting.is_empty()), "no operation is dropped");
        }
    }

    fn push(&mut self, key: &SharePartitionKey, record: ShareStateRecord, step: Step) {
        let (record_key, value) = record.encode();
        let content = Content::Records(None, vec![Record { key: record_key, value }]);
        self.entries.push(Entry { content, then: PostCommit(key.clone(), step) });
    }

    /// Applies a committed snapshot, or a tombstone if `state` is `None`.
    fn apply(&mut self, key: &SharePartitionKey, state: Option<ShareState>, at: Offset) {
        let slot = self.slots.entry(key.clone()).or_default();
        if slot.state.is_some() {
            let was_listed = self.snapshots.remove(&(slot.snapshot_at, key.clone()));
            debug_assert!(was_listed, "every state has a snapshot that keeps the log from being cut");
        }
        if state.is_some() {
            self.snapshots.insert((at, key.clone()));
        }
        (slot.state, slot.snapshot_at, slot.changes) = (state, at, 0);
    }

    /// Returns the offset below which snapshots are too old, and must be rewritten at the log end so that the log can
    /// be pruned.
    fn oldest_kept(&self, prune_limits: PruneLimits) -> Offset {
        let behind_max = prune_limits.behind_max.max(self.snapshots.len() * prune_limits.behind_per_snapshot);
        Offset(self.end.0.saturating_sub(i64::try_from(behind_max).unwrap_or(i64::MAX)))
    }

    /// Rewrites the oldest snapshots at the end of the log if they are holding back log pruning.
    fn renew_oldest(&mut self, now: Millis) {
        let oldest_kept = self.oldest_kept(self.prune_limits()).max(self.prune_target);
        let old: Vec<_> = self
            .snapshots
            .iter()
            .take(RENEWALS_MAX)
            .take_while(|(at, _)| *at < oldest_kept)
            .map(|(_, key)| key.clone())
            .collect();
        for key in old {
            let Some(slot) = self.slots.get_mut(&key).filter(|slot| !slot.writing) else { continue };
            let Some(state) = slot.state.clone() else { continue };
            slot.writing = true;
            let record = slot.snapshot(&key, &state, now + self.wall_offset_ms);
            self.push(&key, record, Step::Snapshot { state, reply: None });
        }
    }
}

impl Slot {
    /// Completes an operation, or returns the change that must be written first.
    fn execute(
        &mut self,
        key: &SharePartitionKey,
        operation: Operation,
        now: Millis,
    ) -> Option<(ShareStateRecord, Step)> {
        // Kafka's error for a share partition that was never initialized.
        const UNKNOWN: ResponseError = ResponseError::InvalidRequest;
        match (operation, &self.state) {
            (Operation::Initialize { state_epoch, reply, .. }, Some(state))
                if state_epoch < state.state_epoch =>
            {
                reply.send(Err(ResponseError::FencedStateEpoch));
            }
            (Operation::Initialize { state_epoch, start, reply, .. }, Some(state))
                if (state_epoch, start) == (state.state_epoch, state.start) =>
            {
                reply.send(Ok(()));
            }
            (Operation::Initialize { state_epoch, start, created_at, reply }, _) => {
                let state = ShareState::new(state_epoch, start.max(UNINITIALIZED_OFFSET), created_at);
                let record = self.snapshot(key, &state, now);
                return Some((record, Step::Snapshot { state, reply: Some(reply) }));
            }
            (Operation::Describe { reply }, state) => reply.send(state.clone()),
            (Operation::Read { reply, .. }, None) => reply.send(Err(UNKNOWN)),
            (Operation::Read { leader_epoch, reply }, Some(state)) if leader_epoch < state.leader_epoch => {
                reply.send(Err(ResponseError::FencedLeaderEpoch));
            }
            (Operation::Read { leader_epoch, reply }, Some(state)) if leader_epoch == state.leader_epoch => {
                reply.send(Ok(state.clone()));
            }
            (Operation::Read { leader_epoch, reply }, Some(state)) => {
                let state_epoch = state.state_epoch;
                let write = StateWrite {
                    state_epoch,
                    leader_epoch,
                    start: UNINITIALIZED_OFFSET,
                    batches: Vec::new(),
                };
                return Some(self.update(key, write, state.complete_count, UpdateReply::Read(reply)));
            }
            (Operation::Write { reply, .. }, None) => reply.send(Err(UNKNOWN)),
            (Operation::Write { write, complete_count, reply }, Some(state)) => {
                // `complete_count` counts the acknowledged or archived records from the start offset on, so it is
                // valid only together with that offset. Writes can arrive out of order, so keep the count that came
                // with the highest start offset.
                let complete_count = match write.start.cmp(&state.start) {
                    Ordering::Less => state.complete_count,
                    Ordering::Equal => complete_count.max(state.complete_count),
                    Ordering::Greater => complete_count,
                };
                if write.leader_epoch < state.leader_epoch {
                    reply.send(Err(ResponseError::FencedLeaderEpoch));
                } else if state.fences(write.state_epoch) {
                    reply.send(Err(ResponseError::FencedStateEpoch));
                } else if self.changes >= CHANGES_MAX {
                    let mut state = state.clone();
                    state.update(write.leader_epoch, write.start, complete_count, &write.batches);
                    let record = self.snapshot(key, &state, now);
                    return Some((record, Step::Snapshot { state, reply: Some(reply) }));
                } else {
                    return Some(self.update(key, write, complete_count, UpdateReply::Written(reply)));
                }
            }
            (Operation::Delete { reply }, None) => reply.send(Ok(())),
            (Operation::Delete { reply }, Some(_)) => {
                let record = ShareStateRecord::Snapshot(key.clone(), None);
                return Some((record, Step::Deleted { reply }));
            }
        }
        None
    }

    fn snapshot(&mut self, key: &SharePartitionKey, state: &ShareState, now: Millis) -> ShareStateRecord {
        self.snapshot_epoch += 1;
        ShareStateRecord::Snapshot(key.clone(), Some(state.snapshot(self.snapshot_epoch, now)))
    }

    fn update(
        &self,
        key: &SharePartitionKey,
        write: StateWrite,
        complete_count: i32,
        update_reply: UpdateReply,
    ) -> (ShareStateRecord, Step) {
        let value = ShareUpdateValue {
            snapshot_epoch: self.snapshot_epoch,
            leader_epoch: write.leader_epoch,
            start_offset: write.start,
            delivery_complete_count: complete_count,
            state_batches: write.batches,
        };
        (ShareStateRecord::Update(key.clone(), Some(value.clone())), Step::Update { value, update_reply })
    }
}

impl CoordinatorShard for ShareStates {
    type Then = PostCommit;

    fn replay(&mut self, record: Record, at: Offset, _producer: Option<ProducerId>, _now: Millis) {
        self.end = at.plus(1);
        match ShareStateRecord::decode(&record.key, record.value.as_deref()) {
            Ok(Some(ShareStateRecord::Snapshot(key, value))) => {
                let created_at = value.as_ref().map_or(0, |value| value.create_timestamp);
                self.last_created_at = self.last_created_at.max(created_at);
                self.apply(&key, value.as_ref().map(ShareState::from), at);
                if let Some(slot) = self.slots.get_mut(&key) {
                    slot.snapshot_epoch = value.map_or(0, |value| value.snapshot_epoch);
                }
            }
            Ok(Some(ShareStateRecord::Update(key, value))) => {
                // Skip an update whose base snapshot has been pruned from the log.
                let slot = self.slots.get_mut(&key);
                if let Some((slot, value)) = slot.zip(value)
                    && let Some(state) = &mut slot.state
                {
                    state.update(
                        value.leader_epoch,
                        value.start_offset,
                        value.delivery_complete_count,
                        &value.state_batches,
                    );
                    slot.changes += 1;
                }
            }
            Ok(None) => tracing::debug!(%at, "skipping a share state record of unknown type"),
            Err(error) => {
                tracing::error!(%at, %error, "skipping an unreadable share state record")
            }
        }
    }

    /// Does nothing, because this coordinator's log has no transactional records.
    fn end_transaction(&mut self, _producer: ProducerId, _committed: bool) {}

    fn loaded(&mut self, now: Millis) {
        self.prune_at = Some(now + PRUNE_INTERVAL_MS);
        self.slots.retain(|_, slot| slot.state.is_some());
    }

    fn set_wall_offset(&mut self, offset_ms: Millis) {
        self.wall_offset_ms = offset_ms;
    }

    fn tick(&mut self, now: Millis) {
        if self.prune_at.take_if(|at| *at <= now).is_some() {
            self.prune_target = self.oldest_kept(PruneLimits::SHORT_OF_SPACE);
            self.renew_oldest(now);
        }
    }

    fn deadline(&self) -> Option<Millis> {
        self.prune_at
    }

    fn take_entries(&mut self) -> Vec<Entry<PostCommit>> {
        std::mem::take(&mut self.entries)
    }

    fn appended(&mut self, then: PostCommit, appended: Appended, now: Millis) {
        let PostCommit(key, step) = then;
        if let Some(slot) = self.slots.get_mut(&key) {
            debug_assert!(slot.writing, "a share partition has one append in flight at a time");
            slot.writing = false;
            // This broker has lost the leadership, but the next leader may still commit the write, which would make
            // the state here stale. Drop the queued operations instead of answering them from that state. Their
            // senders then look for the new coordinator.
            if appended == Err(AppendError::NotLeader) {
                slot.waiting.clear();
            }
        }
        if let Ok(at) = appended {
            self.end = self.end.max(at.plus(1));
        }
        self.prune_at.get_or_insert(now + PRUNE_INTERVAL_MS);

        let outcome = appended.map_err(ResponseError::from);
        match step {
            Step::Snapshot { state, reply } => {
                if let Ok(at) = outcome {
                    self.apply(&key, Some(state), at);
                }
                reply.into_iter().for_each(|reply| reply.send(outcome.map(|_| ())));
            }
            Step::Deleted { reply } => {
                if let Ok(at) = outcome {
                    self.apply(&key, None, at);
                }
                reply.send(outcome.map(|_| ()));
            }
            Step::Update { value, update_reply } => self.updated(&key, &value, update_reply, outcome),
        }

        // Rewrite old snapshots before running queued operations. Otherwise a busy share partition would always have
        // a write in flight, and its snapshot would never be rewritten. If this append failed, leave the rewrite to
        // the next write or the next call of `set_short_of_space`.
        if outcome.is_ok() {
            self.renew_oldest(now);
        }
        self.advance(&key, now);
    }

    fn has_errands(&self) -> bool {
        let is_pruned = self.pruned_to < self.prune_target && self.prune_target <= self.redundant();
        is_pruned || self.redundant().0 - self.pruned_to.0 >= self.prune_limits().trim_min
    }

    fn frees_space(then: &PostCommit) -> bool {
        matches!(then.1, Step::Snapshot { reply: None, .. } | Step::Deleted { .. })
    }
}

impl ShareStates {
    fn updated(
        &mut self,
        key: &SharePartitionKey,
        value: &ShareUpdateValue,
        update_reply: UpdateReply,
        outcome: Result<Offset, ResponseError>,
    ) {
        let Some(slot) = self.slots.get_mut(key) else { return };
        let Some(state) = &mut slot.state else { return };
        if outcome.is_ok() {
            state.update(
                value.leader_epoch,
                value.start_offset,
                value.delivery_complete_count,
                &value.state_batches,
            );
            slot.changes += 1;
        }
        match update_reply {
            UpdateReply::Written(reply) => reply.send(outcome.map(|_| ())),
            UpdateReply::Read(reply) => reply.send(outcome.map(|_| state.clone())),
        }
    }
}
