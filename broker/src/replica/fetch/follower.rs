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
use crate::replica::{DirtyPartitions, Partition, ReplicaManager, Subscription, Throttle};

/// The broker that sent a replica fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Follower {
    pub(crate) id: BrokerId,
    pub(crate) epoch: BrokerEpoch,
}

/// A session that is idle for this long is evicted when its follower opens another.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The fetch sessions of all followers, by session id. A follower has one for each connection.
#[derive(Debug, Default)]
pub struct FollowerSessions(Mutex<HashMap<i32, Arc<Session>>>);

#[derive(Debug)]
struct Session {
    /// 0 for a sessionless fetch.
    id: i32,
    follower: BrokerId,
    used: Mutex<Instant>,
    dirty_partitions: Arc<DirtyPartitions>,
    /// Locked for the duration of a fetch. A follower that abandons a waiting fetch reconnects and opens a
    /// new session, so it does not wait for this lock.
    state: tokio::sync::Mutex<State>,
}

/// The partitions that a follower fetches.
#[derive(Debug, Default)]
struct State {
    next_epoch: i32,
    places: HashMap<Key, u64>,
    wanted: HashMap<u64, Wanted>,
    next_place: u64,
    /// The slots to read, least recently served first.
    pending: VecDeque<u64>,
    /// Whether the controller would let the follower join an ISR, as of its current request.
    is_eligible: bool,
    /// The slots to read again once the follower is eligible.
    awaiting_eligibility: HashSet<u64>,
}

/// The progress of a follower in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Behind,
    /// It has every record, and is not in the ISR.
    OutOfIsr,
    /// It has every record, and is in the ISR or proposed for it. The end of a proposal marks the partition as
    /// changed.
    InIsr,
}

#[derive(Debug)]
struct Wanted {
    key: Key,
    asked: FetchPartition,
    replica: Option<Watched>,
    /// The high watermark and log start offset last sent to the follower.
    told: Option<(i64, i64)>,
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
    pub(crate) async fn answer(
        &self,
        replicas: &ReplicaManager,
        fetch: &Fetch,
        follower: Follower,
        request: FetchRequest,
    ) -> Result<(i32, Responses), ResponseError> {
        let session = self.session(follower.id, request.session_id, request.session_epoch)?;
        let mut state = session.state.lock().await;
        state.begin(request)?;
        state.note(replicas, follower, &session.dirty_partitions);
        let mut over = state.wanted.is_empty();
        loop {
            state.collect_dirty(&session.dirty_partitions);
            let responses = state.look(replicas, fetch, follower).await;
            if over || fetch.is_enough(&responses) {
                state.tell(&responses, &replicas.throttles().leader);
                return Ok((session.id, responses));
            }
            over = timeout_at(fetch.deadline, session.dirty_partitions.notified()).await.is_err();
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
                // A restarted follower does not close its previous session, so evict its idle ones.
                sessions.retain(|_, session| {
                    session.id != id && (session.follower != follower || !session.is_forgotten())
                });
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

impl Session {
    fn is_forgotten(&self) -> bool {
        self.used.lock().elapsed() > IDLE_MAX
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
            if let Some(place) = self.places.remove(&key) {
                self.wanted.remove(&place);
            }
        }
        for (key, asked) in named(request) {
            let place = match self.places.get(&key) {
                Some(place) => *place,
                None => self.add(key.detached()),
            };
            if let Some(wanted) = self.wanted.get_mut(&place) {
                wanted.asked = asked;
            }
            self.pend(place);
        }
        Ok(())
    }

    fn add(&mut self, key: Key) -> u64 {
        let place = self.next_place;
        self.next_place += 1;
        self.places.insert(key.clone(), place);
        let asked = FetchPartition::default();
        let wanted = Wanted { key, asked, replica: None, told: None, is_pending: false, was_served: false };
        self.wanted.insert(place, wanted);
        place
    }

    fn pend(&mut self, place: u64) {
        if let Some(wanted) = self.wanted.get_mut(&place)
            && !std::mem::replace(&mut wanted.is_pending, true)
        {
            self.pending.push_back(place);
        }
    }

    fn collect_dirty(&mut self, dirty_partitions: &DirtyPartitions) {
        dirty_partitions.take().into_iter().for_each(|place| self.pend(place));
    }

    /// Records the follower's progress: it has every record below its fetch offset.
    fn note(
        &mut self,
        replicas: &ReplicaManager,
        follower: Follower,
        dirty_partitions: &Arc<DirtyPartitions>,
    ) {
        let eligible = replicas.may_join(follower.id, follower.epoch);
        self.is_eligible = eligible;
        if eligible {
            std::mem::take(&mut self.awaiting_eligibility).into_iter().for_each(|place| self.pend(place));
        }
        // A fetch with another broker epoch, as from a restored copy of the broker, says nothing about the
        // registered follower's log.
        let is_registered = replicas.is_registered(follower.id, follower.epoch);
        for place in &self.pending {
            if let Some(wanted) = self.wanted.get_mut(place) {
                wanted.find(replicas, dirty_partitions, *place);
                if is_registered {
                    wanted.note(follower, eligible);
                } else {
                    self.awaiting_eligibility.insert(*place);
                }
            }
        }
    }

    /// Reads the pending partitions, and removes those that need no further read from the queue.
    async fn look(&mut self, replicas: &ReplicaManager, fetch: &Fetch, follower: Follower) -> Responses {
        let mut responses = Responses::new();
        let mut total = 0;
        for place in &self.pending {
            let Some(wanted) = self.wanted.get_mut(place) else { continue };
            if wanted.is_throttled(replicas, follower) {
                continue;
            }
            let (answer, records) = wanted.look(replicas, fetch, total).await.unwrap_or_else(refused);
            total += records.size_bytes();
            let told = Some((answer.high_watermark, answer.log_start_offset));
            let failed = answer.error_code != 0 || answer.diverging_epoch.end_offset >= 0;
            let has_changed = failed || records.size_bytes() > 0 || wanted.told != told;
            wanted.is_pending = has_changed
                || match wanted.progress(follower) {
                    Progress::InIsr => false,
                    Progress::OutOfIsr if !self.is_eligible => {
                        self.awaiting_eligibility.insert(*place);
                        false
                    }
                    Progress::OutOfIsr | Progress::Behind => true,
                };
            if has_changed {
                responses.push((
                    wanted.key.clone(),
                    answer.with_partition_index(wanted.asked.partition),
                    records,
                ));
            }
        }
        let wanted = &self.wanted;
        self.pending.retain(|place| wanted.get(place).is_some_and(|wanted| wanted.is_pending));
        responses
    }

    /// Records the offsets sent to the follower. Partitions that returned records move to the back of the
    /// queue, so that none is starved.
    fn tell(&mut self, responses: &Responses, throttle: &Throttle) {
        for (key, answer, records) in responses {
            let wanted = self.places.get(key).and_then(|place| self.wanted.get_mut(place));
            if let Some(wanted) = wanted {
                wanted.told = Some((answer.high_watermark, answer.log_start_offset));
                wanted.was_served = records.size_bytes() > 0;
                if wanted.replica.as_ref().is_some_and(|watched| watched.partition.throttled().as_leader()) {
                    throttle.pass(records.size_bytes(), Instant::now());
                }
            }
        }
        let wanted = &mut self.wanted;
        let was_served =
            |place: &u64| wanted.get_mut(place).is_some_and(|wanted| std::mem::take(&mut wanted.was_served));
        self.pending.make_contiguous().sort_by_cached_key(was_served);
    }
}

impl Wanted {
    fn find(&mut self, replicas: &ReplicaManager, dirty_partitions: &Arc<DirtyPartitions>, place: u64) {
        if self.replica.is_none() {
            let found = replicas.find(&self.key.topic, self.key.topic_id, self.asked.partition);
            self.replica = found.ok().map(|partition| {
                let subscription = dirty_partitions.subscription(place);
                partition.subscribers().add(Arc::clone(&subscription));
                Watched { partition, subscription }
            });
        }
    }

    fn note(&self, follower: Follower, eligible: bool) {
        let asked = &self.asked;
        let from = Offset(self.asked.fetch_offset);
        if let Some(Watched { partition, .. }) = &self.replica
            && partition.check_epoch(known_epoch(asked), true).is_ok()
            && from <= partition.log().end_offset()
            && diverging(partition, asked).is_ok_and(|diverging| diverging.is_none())
        {
            // The follower may be elected as soon as it joins the ISR, and must not serve deleted records
            // then.
            let start = Offset(asked.log_start_offset);
            let has_start = start < Offset(0) || start >= partition.log().start_offset();
            partition.fetched(follower.id, follower.epoch, (start, from), eligible && has_start);
        }
    }

    /// Whether the follower is out of sync and the leader's replication quota is exhausted (KIP-73).
    fn is_throttled(&self, replicas: &ReplicaManager, follower: Follower) -> bool {
        self.replica.as_ref().is_some_and(|Watched { partition, .. }| {
            partition.throttled().as_leader()
                && replicas.throttles().leader.closed_until(Instant::now()).is_some()
                && !partition.leading(|leader| leader.isr().contains(&follower.id)).unwrap_or_default()
        })
    }

    async fn look(
        &mut self,
        replicas: &ReplicaManager,
        fetch: &Fetch,
        total: usize,
    ) -> Result<(PartitionData, StoredRecords), ResponseError> {
        let Some(Watched { partition, .. }) = &self.replica else {
            let found = replicas.find(&self.key.topic, self.key.topic_id, self.asked.partition);
            // The replica does not exist, or was created after this request arrived.
            return Err(
                found.map_or_else(|error| error.response_error(), |_| ResponseError::NotLeaderOrFollower)
            );
        };
        let answer = fetch.read(replicas, partition, &self.asked, total).await;
        if answer.is_err() {
            // The replica may have been deleted, so the next request looks it up again.
            self.replica = None;
        }
        answer
    }

    fn progress(&self, follower: Follower) -> Progress {
        let Some(Watched { partition, .. }) = &self.replica else { return Progress::Behind };
        if Offset(self.asked.fetch_offset) < partition.log().end_offset() {
            return Progress::Behind;
        }
        match partition.leading(|leader| leader.may_be_in_isr(follower.id)) {
            Some(true) => Progress::InIsr,
            _ => Progress::OutOfIsr,
        }
    }
}
