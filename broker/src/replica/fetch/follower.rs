//! Serves follower fetches. A follower lists its partitions once (KIP-227). Later fetches read only the
//! partitions that changed, so their cost does not grow with the number of idle partitions.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use parking_lot::Mutex;
use storage::StoredRecords;
use tokio::time::{Instant, timeout_at};
use wire::ids::{BrokerEpoch, BrokerId, Offset};

use super::read::{Fetch, Responses, diverging, known_epoch, refused};
use super::session::{FINAL_EPOCH, INITIAL_EPOCH, Key, forgotten, named, next_epoch};
use crate::replica::role::Leadership;
use crate::replica::{DirtyPartitions, Partition, ReplicaManager, Subscription, Throttle};

/// The broker that sent a replica fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Follower {
    pub(crate) id: BrokerId,
    pub(crate) epoch: BrokerEpoch,
}

/// A session that is idle for this long is evicted.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The fetch sessions of all followers, by session id. A follower has one for each connection.
#[derive(Debug, Default)]
pub struct FollowerSessions(Mutex<HashMap<i32, Arc<Session>>>);

#[derive(Debug)]
struct Session {
    /// The session id, or 0 for a sessionless fetch.
    id: i32,
    follower: BrokerId,
    used: Mutex<Instant>,
    dirty_partitions: Arc<DirtyPartitions>,
    /// The session's partitions and epoch, locked for the duration of a fetch. A follower that abandons a waiting
    /// fetch reconnects and opens a new session, so it does not wait for this lock.
    state: tokio::sync::Mutex<State>,
}

/// The partitions that a follower fetches.
#[derive(Debug, Default)]
struct State {
    next_epoch: i32,
    slots: HashMap<Key, u64>,
    wanted: HashMap<u64, Wanted>,
    next_slot: u64,
    /// The slots (keys of `wanted`) of the partitions to read, least recently served first.
    pending: VecDeque<u64>,
    /// Whether the controller would let the follower join an ISR, as of its current request.
    is_eligible: bool,
    /// The slots of the partitions to read again once the follower is eligible to join the ISR.
    awaiting_eligibility: HashSet<u64>,
}

/// The progress of a follower in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Behind,
    /// The follower is caught up, but is not in the ISR, or the leader has resumed and does not know its position.
    OutOfIsr,
    /// The follower is caught up, and is in the ISR or has been proposed for it. The session need not poll for the
    /// outcome of a proposal, because the partition is marked as changed when the controller accepts or rejects it.
    InIsr,
}

#[derive(Debug)]
struct Wanted {
    key: Key,
    requested: FetchPartition,
    replica: Option<Watched>,
    /// The high watermark and log start offset last sent to the follower since it named the partition.
    last_sent: Option<(i64, i64)>,
    is_pending: bool,
    was_served: bool,
}

/// A replica to which the session is subscribed.
#[derive(Debug)]
struct Watched {
    partition: Arc<Partition>,
    subscription: Arc<Subscription>,
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.partition.subscribers().remove(&self.subscription);
    }
}

impl FollowerSessions {
    /// Serves a follower's fetch. Returns the session id and the responses of the partitions that changed.
    pub(crate) async fn serve(
        &self,
        replicas: &ReplicaManager,
        fetch: &Fetch,
        follower: Follower,
        request: FetchRequest,
    ) -> Result<(i32, Responses), ResponseError> {
        let session = self.session(follower.id, request.session_id, request.session_epoch)?;
        let mut state = session.state.lock().await;
        state.begin(request)?;
        state.record_progress(replicas, follower, &session.dirty_partitions);
        let mut is_done = state.wanted.is_empty();
        loop {
            state.collect_dirty(&session.dirty_partitions);
            let responses = state.read_pending(replicas, fetch, follower).await;
            if is_done || fetch.is_enough(&responses) {
                state.record_sent(&responses, &replicas.throttles().leader);
                return Ok((session.id, responses));
            }
            fetch.discard(responses);
            is_done = timeout_at(fetch.deadline, session.dirty_partitions.notified()).await.is_err();
        }
    }

    /// Keeps evicting the sessions of followers that have stopped or restarted. They hold their replicas, and so the
    /// files of deleted ones.
    pub(crate) async fn evict_idle(&self) {
        loop {
            tokio::time::sleep(IDLE_MAX / 4).await;
            self.0.lock().retain(|_, session| session.used.lock().elapsed() <= IDLE_MAX);
        }
    }

    fn session(&self, follower: BrokerId, id: i32, epoch: i32) -> Result<Arc<Session>, ResponseError> {
        let begin = |id| {
            let used = Mutex::new(Instant::now());
            let state = tokio::sync::Mutex::default();
            Arc::new(Session { id, follower, used, dirty_partitions: Arc::default(), state })
        };
        let mut sessions = self.0.lock();
        match epoch {
            FINAL_EPOCH | INITIAL_EPOCH => {
                sessions.remove(&id);
                if epoch == FINAL_EPOCH {
                    return Ok(begin(0));
                }
                let session = begin(rand::random_range(1..i32::MAX));
                sessions.insert(session.id, Arc::clone(&session));
                Ok(session)
            }
            _ => {
                let session = sessions.get(&id).filter(|session| session.follower == follower);
                let session = session.ok_or(ResponseError::FetchSessionIdNotFound)?;
                *session.used.lock() = Instant::now();
                Ok(Arc::clone(session))
            }
        }
    }
}

impl State {
    /// Validates the session epoch, and applies the request's added, updated and forgotten partitions.
    fn begin(&mut self, mut request: FetchRequest) -> Result<(), ResponseError> {
        if request.session_epoch > INITIAL_EPOCH && request.session_epoch != self.next_epoch {
            return Err(ResponseError::InvalidFetchSessionEpoch);
        }
        self.next_epoch = next_epoch(request.session_epoch);
        for key in forgotten(&mut request) {
            if let Some(slot) = self.slots.remove(&key) {
                self.wanted.remove(&slot);
            }
        }
        for (key, requested) in named(request) {
            let slot = match self.slots.get(&key) {
                Some(slot) => *slot,
                None => self.add(key.detached()),
            };
            if let Some(wanted) = self.wanted.get_mut(&slot) {
                wanted.requested = requested;
                // The follower ignores the offsets in a response that makes it truncate, or is from an earlier epoch.
                wanted.last_sent = None;
            }
            self.mark_pending(slot);
        }
        Ok(())
    }

    fn add(&mut self, key: Key) -> u64 {
        let slot = self.next_slot;
        self.next_slot += 1;
        self.slots.insert(key.clone(), slot);
        let requested = FetchPartition::default();
        let wanted =
            Wanted { key, requested, replica: None, last_sent: None, is_pending: false, was_served: false };
        self.wanted.insert(slot, wanted);
        slot
    }

    fn mark_pending(&mut self, slot: u64) {
        if let Some(wanted) = self.wanted.get_mut(&slot)
            && !std::mem::replace(&mut wanted.is_pending, true)
        {
            self.pending.push_back(slot);
        }
    }

    fn collect_dirty(&mut self, dirty_partitions: &DirtyPartitions) {
        dirty_partitions.take().into_iter().for_each(|slot| self.mark_pending(slot));
    }

    /// Records the follower's progress: it has every record below its fetch offset.
    fn record_progress(
        &mut self,
        replicas: &ReplicaManager,
        follower: Follower,
        dirty_partitions: &Arc<DirtyPartitions>,
    ) {
        let eligible = replicas.may_join(follower.id, follower.epoch);
        self.is_eligible = eligible;
        if eligible {
            std::mem::take(&mut self.awaiting_eligibility)
                .into_iter()
                .for_each(|slot| self.mark_pending(slot));
        }
        // Record the follower's progress only if the fetch carries the broker epoch that is registered for it. A
        // fetch with another epoch comes from a different process with the same broker id, such as one restored from
        // a backup, and says nothing about the registered broker's log.
        let is_registered = replicas.is_registered(follower.id, follower.epoch);
        for slot in &self.pending {
            if let Some(wanted) = self.wanted.get_mut(slot) {
                wanted.find(replicas, dirty_partitions, *slot);
                if is_registered {
                    wanted.record_progress(follower, eligible);
                } else {
                    self.awaiting_eligibility.insert(*slot);
                }
            }
        }
    }

    /// Reads the pending partitions, and removes those that need no further read from the queue.
    async fn read_pending(
        &mut self,
        replicas: &ReplicaManager,
        fetch: &Fetch,
        follower: Follower,
    ) -> Responses {
        let mut responses = Responses::new();
        let mut total = 0;
        for slot in &self.pending {
            let Some(wanted) = self.wanted.get_mut(slot) else { continue };
            let (response, records) = wanted.read(replicas, fetch, total).await.unwrap_or_else(refused);
            total += records.size_bytes();
            let last_sent = Some((response.high_watermark, response.log_start_offset));
            let failed = response.error_code != 0 || response.diverging_epoch.end_offset >= 0;
            let has_changed = failed || records.size_bytes() > 0 || wanted.last_sent != last_sent;
            wanted.is_pending = has_changed
                || match wanted.progress(follower) {
                    Progress::InIsr => false,
                    Progress::OutOfIsr if !self.is_eligible => {
                        self.awaiting_eligibility.insert(*slot);
                        false
                    }
                    Progress::OutOfIsr | Progress::Behind => true,
                };
            if has_changed {
                responses.push((
                    wanted.key.clone(),
                    response.with_partition_index(wanted.requested.partition),
                    records,
                ));
            }
        }
        let wanted = &self.wanted;
        self.pending.retain(|slot| wanted.get(slot).is_some_and(|wanted| wanted.is_pending));
        responses
    }

    /// Records the offsets sent to the follower. Partitions that returned records move to the back of the
    /// queue, so that none is starved.
    fn record_sent(&mut self, responses: &Responses, throttle: &Throttle) {
        for (key, response, records) in responses {
            let wanted = self.slots.get(key).and_then(|slot| self.wanted.get_mut(slot));
            if let Some(wanted) = wanted {
                wanted.last_sent = Some((response.high_watermark, response.log_start_offset));
                wanted.was_served = records.size_bytes() > 0;
                if wanted.replica.as_ref().is_some_and(|watched| watched.partition.throttled().as_leader()) {
                    throttle.pass(records.size_bytes(), Instant::now());
                }
            }
        }
        let wanted = &mut self.wanted;
        let was_served =
            |slot: &u64| wanted.get_mut(slot).is_some_and(|wanted| std::mem::take(&mut wanted.was_served));
        self.pending.make_contiguous().sort_by_cached_key(was_served);
    }
}

impl Wanted {
    fn find(&mut self, replicas: &ReplicaManager, dirty_partitions: &Arc<DirtyPartitions>, slot: u64) {
        if self.replica.is_none() {
            let found = replicas.find(&self.key.topic, self.key.topic_id, self.requested.partition);
            self.replica = found.ok().map(|partition| {
                let subscription = dirty_partitions.subscription(slot);
                partition.subscribers().add(Arc::clone(&subscription));
                Watched { partition, subscription }
            });
        }
    }

    fn record_progress(&self, follower: Follower, eligible: bool) {
        let requested = &self.requested;
        let from = Offset(self.requested.fetch_offset);
        if let Some(Watched { partition, .. }) = &self.replica
            && partition.check_epoch(known_epoch(requested), true).is_ok()
            && from <= partition.log().end_offset()
            && diverging(partition, requested).is_ok_and(|diverging| diverging.is_none())
        {
            // The follower must have the leader's log start offset before it joins the ISR, or it could be elected
            // and serve deleted records.
            let start = Offset(requested.log_start_offset);
            let has_start = start < Offset(0) || start >= partition.log().start_offset();
            partition.fetched(follower.id, follower.epoch, (start, from), eligible && has_start);
        }
    }

    async fn read(
        &mut self,
        replicas: &ReplicaManager,
        fetch: &Fetch,
        total: usize,
    ) -> Result<(PartitionData, StoredRecords), ResponseError> {
        let Some(Watched { partition, .. }) = &self.replica else {
            let found = replicas.find(&self.key.topic, self.key.topic_id, self.requested.partition);
            // The replica was not found when this request arrived, so return the lookup's error. If the replica has
            // been created since then, return `NOT_LEADER_OR_FOLLOWER` so that the follower retries.
            return Err(
                found.map_or_else(|error| error.response_error(), |_| ResponseError::NotLeaderOrFollower)
            );
        };
        let response = fetch.read(replicas, partition, &self.requested, total).await;
        if response.is_err() {
            // Drop the cached replica, because it may have been deleted. The next request looks it up again.
            self.replica = None;
        }
        response
    }

    fn progress(&self, follower: Follower) -> Progress {
        let Some(Watched { partition, .. }) = &self.replica else { return Progress::Behind };
        if Offset(self.requested.fetch_offset) < partition.log().end_offset() {
            return Progress::Behind;
        }
        let is_in_isr =
            |leader: &Leadership| leader.may_be_in_isr(follower.id) && leader.end_of(follower.id).is_some();
        match partition.leading(is_in_isr) {
            Some(true) => Progress::InIsr,
            _ => Progress::OutOfIsr,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_session_of_a_follower_that_has_stopped_is_evicted() {
        let sessions = FollowerSessions::default();
        let [stopped, running] =
            [1, 2].map(|id| sessions.session(BrokerId(id), 0, INITIAL_EPOCH).unwrap().id);
        let fetch = async {
            for _ in 0..9 {
                tokio::time::sleep(IDLE_MAX / 4).await;
                assert!(sessions.session(BrokerId(2), running, 1).is_ok());
            }
        };
        tokio::select! {
            () = fetch => {}
            () = sessions.evict_idle() => {}
        }
        let error = sessions.session(BrokerId(1), stopped, 1).unwrap_err();
        assert_eq!(error, ResponseError::FetchSessionIdNotFound);
    }
}
