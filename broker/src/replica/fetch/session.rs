//! Consumer fetch sessions (KIP-227): a client lists its partitions once, and then sends only changes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::protocol::StrBytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use uuid::Uuid;

use crate::memory::BUDGET;
use crate::memory::sessions::{CachedSession, SessionLimits};

/// The memory of a partition in a session and in its waiting fetch, without the topic's name.
const PARTITION_BYTES: usize = 1 << 10;
/// The session epoch of a request that is sessionless or closes its session.
pub(super) const FINAL_EPOCH: i32 = -1;
/// The session epoch of a request that opens a session.
pub(super) const INITIAL_EPOCH: i32 = 0;

/// Identifies a partition in a Fetch request. The topic is given by id from version 13 on, and by name in earlier
/// versions.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    pub(crate) topic: StrBytes,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
}

impl Key {
    /// Returns a deep copy of the key, so that storing it does not keep the whole request buffer in memory.
    pub(super) fn detached(&self) -> Self {
        Self { topic: StrBytes::from_string(self.topic.to_string()), ..self.clone() }
    }

    /// The memory that a session is charged for this partition.
    fn charge_bytes(&self) -> usize {
        PARTITION_BYTES + self.topic.len()
    }
}

/// A partition to fetch, with its fetch offset and limits.
pub(crate) type Wanted = (Key, FetchPartition);

/// All partitions of a fetch, including those from its session.
#[derive(Debug)]
pub(crate) struct Context {
    /// The session id, or 0 for a sessionless fetch.
    pub(crate) session_id: i32,
    /// Whether the response omits unchanged partitions.
    incremental: bool,
    /// The partitions, least recently served first.
    pub(crate) wanted: Vec<Wanted>,
    /// The memory of an incremental fetch. A full fetch is charged as a request.
    _memory: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
struct Session {
    /// The epoch that the next request must have.
    next_epoch: i32,
    used: Instant,
    uses_topic_ids: bool,
    /// Each partition's key in `wanted`.
    slots: HashMap<Key, u64>,
    wanted: BTreeMap<u64, Entry>,
    next_slot: u64,
    /// The sum of the partitions' charges.
    bytes: usize,
}

impl CachedSession for Session {
    fn bytes(&self) -> usize {
        self.bytes
    }

    fn used(&self) -> Instant {
        self.used
    }
}

#[derive(Debug)]
struct Entry {
    wanted: Wanted,
    /// The high watermark, log start offset and error flag last sent to the client.
    last_sent: Option<(i64, i64, bool)>,
    /// Whether the topic id has resolved to an existing topic at any time during this session.
    was_known: bool,
}

/// The broker's cache of consumer fetch sessions.
#[derive(Debug)]
pub struct Sessions {
    limits: SessionLimits,
    open: Mutex<HashMap<i32, Session>>,
    /// The bytes of the sessions that incremental fetches have copied. It runs out only if fetches outlive their
    /// sessions, or a client sends several at a time.
    fetching: Arc<Semaphore>,
}

// The semaphore only counts bytes, so a panic cannot leave it inconsistent.
impl std::panic::UnwindSafe for Sessions {}

impl Sessions {
    /// Creates a cache for at most `max` sessions, and for no more partitions than the memory budget allows.
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self::with_limits(SessionLimits { count_max: max, bytes_max: BUDGET.cache_bytes() })
    }

    fn with_limits(limits: SessionLimits) -> Self {
        let fetching = Arc::new(Semaphore::new(limits.bytes_max.min(Semaphore::MAX_PERMITS)));
        Self { limits, open: Mutex::default(), fetching }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<i32, Session>> {
        self.open.lock()
    }

    /// Opens, updates or closes the request's session, and returns all partitions to fetch.
    pub(crate) fn begin(
        &self,
        request: FetchRequest,
        uses_topic_ids: bool,
        now: Instant,
    ) -> Result<Context, ResponseError> {
        let id = request.session_id;
        let epoch = request.session_epoch;
        if epoch == FINAL_EPOCH || epoch == INITIAL_EPOCH {
            if id != 0 {
                self.lock().remove(&id);
            }
            let wanted = distinct(named(request));
            let session_id = if epoch == INITIAL_EPOCH { self.open(&wanted, uses_topic_ids, now) } else { 0 };
            return Ok(Context { session_id, incremental: false, wanted, _memory: None });
        }
        let mut sessions = self.lock();
        let session = sessions.get_mut(&id).ok_or(ResponseError::FetchSessionIdNotFound)?;
        if epoch != session.next_epoch {
            return Err(ResponseError::InvalidFetchSessionEpoch);
        }
        if uses_topic_ids != session.uses_topic_ids {
            return Err(ResponseError::FetchSessionTopicIdError);
        }
        session.next_epoch = next_epoch(epoch);
        session.used = now;
        let before_bytes = session.bytes;
        session.update(request, self.limits.bytes_max);
        if session.wanted.is_empty() {
            sessions.remove(&id);
            return Ok(Context { session_id: 0, incremental: false, wanted: Vec::new(), _memory: None });
        }

        // Without memory the session ends. The client then sends a full fetch.
        let ended = ResponseError::FetchSessionIdNotFound;
        let session = sessions.remove(&id).ok_or(ended)?;
        if session.bytes > before_bytes && !self.limits.make_room(&mut sessions, session.bytes, now) {
            return Err(ended);
        }
        let bytes = u32::try_from(session.bytes).map_err(|_| ended)?;
        let memory = Arc::clone(&self.fetching).try_acquire_many_owned(bytes).map_err(|_| ended)?;
        let wanted = session.wanted.values().map(|entry| entry.wanted.clone()).collect();
        sessions.insert(id, session);
        Ok(Context { session_id: id, incremental: true, wanted, _memory: Some(memory) })
    }

    /// Opens a session and returns its id, or 0 if the cache is full.
    fn open(&self, wanted: &[Wanted], uses_topic_ids: bool, now: Instant) -> i32 {
        let bytes = wanted.iter().map(|(key, _)| key.charge_bytes()).sum();
        let mut sessions = self.lock();
        if !self.limits.make_room(&mut sessions, bytes, now) {
            return 0;
        }
        let id = std::iter::repeat_with(|| rand::random_range(1..i32::MAX));
        let Some(id) = id.into_iter().find(|id| !sessions.contains_key(id)) else { return 0 };
        let mut session = Session {
            next_epoch: next_epoch(INITIAL_EPOCH),
            used: now,
            uses_topic_ids,
            slots: HashMap::with_capacity(wanted.len()),
            wanted: BTreeMap::new(),
            next_slot: 0,
            bytes: 0,
        };
        for (key, partition) in wanted {
            session.put(key, partition.clone());
        }
        sessions.insert(id, session);
        debug_assert!(sessions.len() <= self.limits.count_max, "the fetch sessions are bounded");
        id
    }

    /// Removes unchanged partitions from an incremental response. Partitions that returned records move to
    /// the back of the session, so that none is starved.
    pub(crate) fn responses<T>(&self, context: &Context, responses: &mut Vec<(Key, PartitionData, T)>) {
        if context.session_id == 0 {
            return;
        }
        let mut sessions = self.lock();
        let Some(session) = sessions.get_mut(&context.session_id) else { return };
        responses.retain_mut(|(key, response, _)| session.record_sent(key, response) || !context.incremental);
    }
}

/// Removes duplicate partitions from a fetch request. A partition that is listed more than once keeps the position of
/// its first entry and the parameters of its last.
fn distinct(all: impl Iterator<Item = Wanted>) -> Vec<Wanted> {
    let mut slots = HashMap::new();
    let mut wanted = Vec::<Wanted>::new();
    for (key, partition) in all {
        let slot = *slots.entry(key.clone()).or_insert(wanted.len());
        match wanted.get_mut(slot) {
            Some(earlier) => earlier.1 = partition,
            None => wanted.push((key, partition)),
        }
    }
    wanted
}

pub(super) fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

pub(super) fn named(request: FetchRequest) -> impl Iterator<Item = Wanted> {
    request.topics.into_iter().flat_map(|topic| {
        let name = topic.topic.0;
        let topic_id = topic.topic_id;
        topic.partitions.into_iter().map(move |partition| {
            (Key { topic: name.clone(), topic_id, partition: partition.partition }, partition)
        })
    })
}

pub(super) fn forgotten(request: &mut FetchRequest) -> impl Iterator<Item = Key> + use<> {
    std::mem::take(&mut request.forgotten_topics_data).into_iter().flat_map(|topic| {
        let name = topic.topic.0;
        let topic_id = topic.topic_id;
        topic.partitions.into_iter().map(move |partition| Key { topic: name.clone(), topic_id, partition })
    })
}

impl Session {
    /// Applies an incremental request. It stops early once the session is larger than `bytes_max`.
    fn update(&mut self, mut request: FetchRequest, bytes_max: usize) {
        for key in forgotten(&mut request) {
            if let Some(slot) = self.slots.remove(&key) {
                self.wanted.remove(&slot);
                self.bytes -= key.charge_bytes();
            }
        }
        for (key, partition) in named(request) {
            self.put(&key, partition);
            if self.bytes > bytes_max {
                return;
            }
        }
        self.slots.shrink_to(self.slots.len() * 2);
    }

    /// Adds a partition, or replaces its fetch offset and limits.
    fn put(&mut self, key: &Key, mut partition: FetchPartition) {
        // Unknown fields would keep the whole request buffer in memory.
        partition.unknown_tagged_fields.clear();
        if let Some(entry) = self.slots.get(key).and_then(|slot| self.wanted.get_mut(slot)) {
            entry.wanted.1 = partition;
            return;
        }
        let key = key.detached();
        self.bytes += key.charge_bytes();
        self.slots.insert(key.clone(), self.next_slot);
        self.wanted
            .insert(self.next_slot, Entry { wanted: (key, partition), last_sent: None, was_known: false });
        self.next_slot += 1;
        debug_assert_eq!(self.slots.len(), self.wanted.len(), "a session has each partition once");
    }

    /// Records the values sent to the client, and returns whether they changed.
    fn record_sent(&mut self, key: &Key, response: &mut PartitionData) -> bool {
        let has_records = response.records.as_ref().is_some_and(|records| !records.is_empty());
        let Some(slot) = self.slots.get_mut(key) else { return true };
        let Some(entry) = self.wanted.get_mut(slot) else { return true };
        // Report a topic that was deleted during the session as `UNKNOWN_TOPIC_OR_PARTITION` instead of
        // `UNKNOWN_TOPIC_ID`. This matches Kafka, whose session remembers the topic's name.
        if response.error_code != ResponseError::UnknownTopicId.code() {
            entry.was_known = true;
        } else if entry.was_known {
            response.error_code = ResponseError::UnknownTopicOrPartition.code();
        }
        let failed = response.error_code != 0 || response.diverging_epoch.end_offset >= 0;
        let last_sent = Some((response.high_watermark, response.log_start_offset, failed));
        let has_changed =
            has_records || failed || response.preferred_read_replica.0 >= 0 || entry.last_sent != last_sent;
        entry.last_sent = last_sent;
        if has_records && let Some(entry) = self.wanted.remove(slot) {
            *slot = self.next_slot;
            self.wanted.insert(self.next_slot, entry);
            self.next_slot += 1;
        }
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kafka_protocol::messages::TopicName;
    use kafka_protocol::messages::fetch_request::{FetchTopic, ForgottenTopic};

    use super::*;
    use crate::memory::sessions::SESSION_IDLE_MIN;

    const SESSIONS_MAX: usize = 100;

    fn request(session_id: i32, session_epoch: i32, partitions: &[(i32, i64)]) -> FetchRequest {
        let wanted = |&(partition, offset): &(i32, i64)| {
            FetchPartition::default().with_partition(partition).with_fetch_offset(offset)
        };
        let topic = FetchTopic::default()
            .with_topic(TopicName(StrBytes::from_static_str("a")))
            .with_partitions(partitions.iter().map(wanted).collect());
        FetchRequest::default()
            .with_session_id(session_id)
            .with_session_epoch(session_epoch)
            .with_topics(vec![topic])
    }

    fn offsets(context: &Context) -> Vec<(i32, i64)> {
        context.wanted.iter().map(|(key, partition)| (key.partition, partition.fetch_offset)).collect()
    }

    fn response(sessions: &Sessions, context: &Context, high_watermark: i64, bytes: [usize; 2]) -> Vec<i32> {
        let mut responses: Vec<_> = context
            .wanted
            .iter()
            .map(|(key, _)| {
                let records = vec![0; bytes[key.partition as usize]].into();
                let data = PartitionData::default().with_high_watermark(high_watermark);
                (key.clone(), data.with_records(Some(records)), ())
            })
            .collect();
        sessions.responses(context, &mut responses);
        responses.iter().map(|(key, ..)| key.partition).collect()
    }

    #[tokio::test]
    async fn a_session_remembers_its_partitions_and_the_offsets_sent() {
        let sessions = Sessions::new(SESSIONS_MAX);
        let now = Instant::now();
        let first = sessions.begin(request(0, 0, &[(0, 5), (1, 6)]), false, now).unwrap();
        assert_eq!(response(&sessions, &first, 7, [1, 0]), [0, 1], "the first response is a full one");
        let id = first.session_id;
        let second = sessions.begin(request(id, 1, &[(0, 7)]), false, now).unwrap();
        assert_eq!(offsets(&second), [(1, 6), (0, 7)], "who had records comes last");
        assert_eq!(response(&sessions, &second, 7, [0, 0]), [0; 0], "nothing new");
        let third = sessions.begin(request(id, 2, &[]), false, now).unwrap();
        assert_eq!(response(&sessions, &third, 8, [0, 0]), [1, 0], "the high watermark has moved");
        let forgotten = ForgottenTopic::default()
            .with_topic(TopicName(StrBytes::from_static_str("a")))
            .with_partitions(vec![1]);
        let fourth = request(id, 3, &[]).with_forgotten_topics_data(vec![forgotten]);
        assert_eq!(offsets(&sessions.begin(fourth, false, now).unwrap()), [(0, 7)]);
    }

    #[tokio::test]
    async fn a_wrong_epoch_or_an_ended_session_is_refused() {
        let sessions = Sessions::new(SESSIONS_MAX);
        let now = Instant::now();
        let id = sessions.begin(request(0, 0, &[(0, 0)]), false, now).unwrap().session_id;
        let error = sessions.begin(request(id, 2, &[]), false, now).unwrap_err();
        assert_eq!(error, ResponseError::InvalidFetchSessionEpoch);
        assert_eq!(sessions.begin(request(id, -1, &[(0, 0)]), false, now).unwrap().session_id, 0);
        let error = sessions.begin(request(id, 1, &[]), false, now).unwrap_err();
        assert_eq!(error, ResponseError::FetchSessionIdNotFound);
    }

    #[tokio::test]
    async fn idle_sessions_are_evicted_for_new_ones() {
        let sessions = Sessions::new(SESSIONS_MAX);
        let now = Instant::now();
        for _ in 0..SESSIONS_MAX {
            assert_ne!(sessions.begin(request(0, 0, &[]), false, now).unwrap().session_id, 0);
        }
        assert_eq!(sessions.begin(request(0, 0, &[]), false, now).unwrap().session_id, 0);
        let later = now + SESSION_IDLE_MIN + Duration::from_secs(1);
        assert_ne!(sessions.begin(request(0, 0, &[]), false, later).unwrap().session_id, 0);
        assert_eq!(sessions.lock().len(), SESSIONS_MAX);
    }

    /// A cache with memory for ten partitions of the topic `a`.
    fn small_cache() -> Sessions {
        Sessions::with_limits(SessionLimits {
            count_max: SESSIONS_MAX,
            bytes_max: 10 * (PARTITION_BYTES + 1),
        })
    }

    fn partitions(range: std::ops::Range<i32>) -> Vec<(i32, i64)> {
        range.map(|partition| (partition, 0)).collect()
    }

    #[tokio::test]
    async fn a_consumer_beyond_the_memory_limit_is_served_without_a_session() {
        let sessions = small_cache();
        let now = Instant::now();
        let open = |count, now| sessions.begin(request(0, 0, &partitions(0..count)), false, now).unwrap();
        let oldest = open(4, now).session_id;
        let newer = open(4, now + Duration::from_secs(1)).session_id;
        let refused = open(4, now + SESSION_IDLE_MIN);
        assert_eq!((refused.session_id, refused.wanted.len()), (0, 4));

        let later = now + SESSION_IDLE_MIN * 2;
        assert_eq!(open(11, later).session_id, 0);
        assert_ne!(open(4, later).session_id, 0);
        assert_eq!([oldest, newer].map(|id| sessions.lock().contains_key(&id)), [false, true]);
    }

    #[tokio::test]
    async fn fetches_that_overlap_do_not_multiply_the_memory_of_their_session() {
        let sessions = small_cache();
        let now = Instant::now();
        let id = sessions.begin(request(0, 0, &partitions(0..10)), false, now).unwrap().session_id;
        drop(sessions.begin(request(id, 1, &[]), false, now).unwrap());
        let _waiting = sessions.begin(request(id, 2, &[]), false, now).unwrap();
        let error = sessions.begin(request(id, 3, &[]), false, now).unwrap_err();
        assert_eq!(error, ResponseError::FetchSessionIdNotFound);
    }

    #[tokio::test]
    async fn no_sequence_of_requests_exceeds_the_memory_limit_or_loses_a_partition() {
        use rand::{RngExt as _, SeedableRng as _};

        let mut random = rand::rngs::StdRng::seed_from_u64(0);
        let sessions = small_cache();
        let mut now = Instant::now();
        // Each consumer's session id, next epoch and number of partitions.
        let mut consumers = [(0, 0, 0); 4];
        for _ in 0..5000 {
            now += Duration::from_secs(random.random_range(0..40));
            let consumer = &mut consumers[random.random_range(0..4_usize)];
            if random.random_bool(0.1) {
                *consumer = (0, 0, 0);
            }
            let (id, epoch, before) = *consumer;
            let count = random.random_range(1..13);
            let forgotten = ForgottenTopic::default()
                .with_topic(TopicName(StrBytes::from_static_str("a")))
                .with_partitions((count..before).collect());
            let request = request(id, epoch, &partitions(before..count));
            *consumer = (0, 0, 0);
            match sessions.begin(request.with_forgotten_topics_data(vec![forgotten]), false, now) {
                Ok(context) => {
                    assert_eq!(offsets(&context), partitions(0..count));
                    if context.session_id != 0 {
                        *consumer = (context.session_id, epoch + 1, count);
                    }
                }
                Err(error) => assert_eq!(error, ResponseError::FetchSessionIdNotFound),
            }
            let open = sessions.lock();
            assert!(open.values().all(|it| it.bytes == it.wanted.len() * (PARTITION_BYTES + 1)));
            assert!(open.values().map(|it| it.wanted.len()).sum::<usize>() <= 10);
        }
    }
}
