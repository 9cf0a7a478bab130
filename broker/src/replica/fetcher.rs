//! A replica fetcher: one task that copies some partitions from their leader.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::stream::{FuturesUnordered, StreamExt as _};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::ReplicaState;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use wire::client::{CallError, Client, ConnectError};
use wire::ids::BrokerId;

use super::fetch_session::{FetchSession, Key};
use super::fetch_state::PartitionFetchState;
use super::fetcher_memory::{BlockedDirectories, ResponseMemory, Share};
use super::leader_epochs::QueryConnection;
use super::partition::Partition;
use super::throttle::Throttles;
use crate::lifecycle::{BrokerConnection, BrokerStatus, Metadata};
use crate::network::{Backoff, Connector};

/// The replica fetcher settings.
#[derive(Clone, Debug)]
pub struct FetcherConfig {
    /// `inter.broker.listener.name`.
    pub listener: String,
    /// `replica.fetch.wait.max.ms`.
    pub wait_max: Duration,
    /// `replica.fetch.max.bytes`.
    pub partition_bytes: i32,
    /// `replica.fetch.response.max.bytes`.
    pub response_bytes: i32,
    /// `replica.fetch.backoff.ms`.
    pub backoff: Duration,
}

/// The time allowed for a response on top of the request's `max_wait_ms`.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The `max_wait_ms` while partitions are being added. It is short, so that a new partition soon joins a fetch.
const BUSY_WAIT: Duration = Duration::from_millis(20);
/// How long fetches use the short [`BUSY_WAIT`] after a partition is added. Partitions tend to be added in bursts, so
/// more are likely to follow.
const BUSY: Duration = Duration::from_secs(1);
/// The interval at which partitions that no longer follow this leader are removed.
const SWEEP: Duration = Duration::from_secs(1);
/// The maximum number of concurrent partition appends for one fetch response, which bounds memory use.
const APPENDS_MAX: usize = 256;

#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error("the leader has no listener named by inter.broker.listener.name")]
    NoListener,
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("the fetch from the leader timed out")]
    Timeout,
    #[error("the leader refused: {0}")]
    Refused(ResponseError),
}

/// The parts that all fetchers of a broker share.
#[derive(Clone, Debug)]
pub(super) struct FetcherContext {
    pub(super) me: BrokerId,
    pub(super) config: FetcherConfig,
    pub(super) connector: Connector,
    pub(super) metadata: watch::Receiver<Metadata>,
    pub(super) broker_status: watch::Receiver<BrokerStatus>,
    pub(super) throttles: Arc<Throttles>,
    pub(super) memory: ResponseMemory,
}

/// The partitions of a fetcher that has stopped.
pub(super) struct Released {
    pub(super) partitions: Vec<Arc<Partition>>,
    /// The partitions that still wait for a disk or for the leader's epochs.
    pub(super) blocked: JoinSet<(PartitionFetchState, bool)>,
}

#[derive(Debug)]
pub(super) struct Fetcher {
    me: BrokerId,
    source: BrokerId,
    config: FetcherConfig,
    connector: Connector,
    metadata: watch::Receiver<Metadata>,
    broker_status: watch::Receiver<BrokerStatus>,
    throttles: Arc<Throttles>,
    added: mpsc::UnboundedReceiver<Arc<Partition>>,
    fetch_states: HashMap<Key, PartitionFetchState>,
    /// The partitions that are backing off or throttled, with the time at which each resumes.
    delayed: BTreeSet<(Instant, Key)>,
    session: FetchSession,
    busy_until: Instant,
    swept: Instant,
    connection: BrokerConnection,
    /// One partition at a time uses it.
    query_connection: Arc<Mutex<QueryConnection>>,
    /// Each lookup of epochs has a receiver. A message ends them all.
    lookups: watch::Sender<()>,
    memory: ResponseMemory,
    /// This fetcher's share of the response memory, held while it has partitions.
    share: Option<Share>,
    blocked_directories: BlockedDirectories,
    /// The partitions that wait for a slow or hung disk, or for the leader's epochs. They are left out of the fetch
    /// session meanwhile, so that the other partitions keep replicating.
    blocked: JoinSet<(PartitionFetchState, bool)>,
}

impl Fetcher {
    pub(super) fn new(
        context: FetcherContext,
        source: BrokerId,
        added: mpsc::UnboundedReceiver<Arc<Partition>>,
    ) -> Self {
        let FetcherContext { me, config, connector, metadata, broker_status, throttles, memory } = context;
        let query_connection = QueryConnection::new(connector.clone(), source, client_id(me));
        Self {
            me,
            source,
            config,
            connector,
            metadata,
            broker_status,
            throttles,
            added,
            fetch_states: HashMap::new(),
            delayed: BTreeSet::new(),
            session: FetchSession::default(),
            busy_until: Instant::now(),
            swept: Instant::now(),
            connection: BrokerConnection::default(),
            query_connection: Arc::new(Mutex::new(query_connection)),
            lookups: watch::Sender::new(()),
            memory,
            share: None,
            blocked_directories: BlockedDirectories::default(),
            blocked: JoinSet::new(),
        }
    }

    /// Fetches until the `added` channel is closed, and then returns this fetcher's partitions.
    pub(super) async fn run(mut self) -> Released {
        let mut backoff = Backoff::up_to(self.config.backoff);
        while !(self.added.is_closed() && self.added.is_empty()) {
            if self.fetch_states.is_empty() && self.blocked.is_empty() {
                self.connection.close();
                self.query_connection.lock().await.close();
                self.share = None;
                match self.added.recv().await {
                    Some(partition) => self.add(partition),
                    None => break,
                }
            }
            self.share.get_or_insert_with(|| self.memory.share());
            match self.fetch_once().await {
                Ok(()) => backoff.reset(),
                Err(error) => {
                    if backoff.failures() == 0 {
                        tracing::info!(leader = %self.source, %error, "cannot fetch from the leader; retrying");
                    }
                    self.connection.close();
                    // The lookups may hold the only connection that the leader allows.
                    self.lookups.send_replace(());
                    backoff.wait().await;
                    self.sweep();
                }
            }
        }
        let partitions = self.fetch_states.into_values().map(|state| state.partition).collect();
        Released { partitions, blocked: self.blocked }
    }

    fn add(&mut self, partition: Arc<Partition>) {
        if let Some(fetch_state) =
            PartitionFetchState::begin(partition, self.source, Backoff::up_to(self.config.backoff))
        {
            let key = fetch_state.key();
            self.fetch_states.insert(key, fetch_state);
            self.want(key);
            self.busy_until = Instant::now() + BUSY;
        }
    }

    fn want(&mut self, key: Key) {
        if let Some(fetch_state) = self.fetch_states.get_mut(&key) {
            let wanted = fetch_state.wanted(self.config.partition_bytes);
            self.session.want(&fetch_state.partition.name().topic, key.0, wanted);
        }
    }

    /// Removes the partitions that no longer follow this fetcher's leader, and closes an idle query connection, which
    /// counts against the leader's limits.
    fn sweep(&mut self) {
        if let Ok(mut connection) = self.query_connection.try_lock() {
            connection.close();
        }
        let session = &mut self.session;
        self.fetch_states.retain(|key, fetch_state| {
            let follows = fetch_state.follows();
            if !follows {
                session.forget(*key);
            }
            follows
        });
        self.swept = Instant::now();
    }

    /// Tells the leader about the logs that changed without a fetch, as when this follower's retention moves an idle
    /// log's start. The leader would otherwise keep sending consumers here for records that are gone.
    fn report_moved_logs(&mut self) {
        let moved =
            self.fetch_states.iter().filter(|(key, it)| self.session.contains(**key) && it.has_moved());
        let keys: Vec<Key> = moved.map(|(key, _)| *key).collect();
        keys.into_iter().for_each(|key| self.want(key));
    }

    /// Resumes the partitions whose backoff has ended.
    fn resume(&mut self, now: Instant) {
        while self.delayed.first().is_some_and(|(until, _)| *until <= now)
            && let Some((_, key)) = self.delayed.pop_first()
        {
            let fetch_state = self.fetch_states.get(&key);
            match fetch_state
                .and_then(|fetch_state| fetch_state.throttled_until(&self.throttles.follower, now))
            {
                Some(until) => drop(self.delayed.insert((until, key))),
                None => self.want(key),
            }
        }
    }

    /// Sends one fetch and applies its response.
    async fn fetch_once(&mut self) -> Result<(), FetchError> {
        while let Ok(partition) = self.added.try_recv() {
            self.add(partition);
        }
        while let Some(Ok((fetch_state, is_applied))) = self.blocked.try_join_next() {
            self.unblock(fetch_state, is_applied);
        }
        self.blocked_directories.sweep();

        let now = Instant::now();
        if now > self.swept + SWEEP {
            self.sweep();
            self.report_moved_logs();
        }
        self.resume(now);
        let resume_at = self.delayed.first().map(|(until, _)| *until);
        if self.session.is_empty() {
            return self.wait_for_work(resume_at).await;
        }

        let client = self.connected().await?;

        // A lookup's queries may have to wait for this fetch, and its partition must soon be fetched again.
        let is_busy = now < self.busy_until || self.lookups.receiver_count() > 0;
        let wait = if is_busy { BUSY_WAIT } else { self.config.wait_max };
        let wait = resume_at.map_or(wait, |until| wait.min(until.saturating_duration_since(now)));
        let request = self.request(wait);
        // If a partition is added while this fetch is in flight, drop the connection and send a new fetch. The leader
        // may hold the current fetch for all of `max_wait_ms`, and the new partition's producers would wait that long
        // for this replica.
        let response = tokio::select! {
            biased;
            result = tokio::time::timeout(wait + RESPONSE_TIMEOUT, client.call(request)) => {
                result.map_err(|_| FetchError::Timeout)??
            }
            added = self.added.recv(), if !is_busy => {
                self.connection.close();
                added.into_iter().for_each(|partition| self.add(partition));
                return Ok(());
            }
        };

        match ResponseError::try_from_code(response.error_code) {
            None => {
                self.session.advance(response.session_id);
                self.apply_response(response, &client).await;
                if self.session.is_new() {
                    self.begin_session();
                }
            }
            Some(
                ResponseError::FetchSessionIdNotFound
                | ResponseError::InvalidFetchSessionEpoch
                | ResponseError::FetchSessionTopicIdError,
            ) => self.begin_session(),
            Some(error) => return Err(FetchError::Refused(error)),
        }
        Ok(())
    }

    /// Resumes fetching a partition that has stopped waiting. If it was added to this fetcher again meanwhile, in a
    /// newer leader epoch, the newer fetch state stays.
    fn unblock(&mut self, fetch_state: PartitionFetchState, is_applied: bool) {
        if !self.fetch_states.contains_key(&fetch_state.key()) {
            self.reschedule(fetch_state, is_applied);
        }
    }

    /// Waits until a partition is added, due or no longer blocked.
    async fn wait_for_work(&mut self, resume_at: Option<Instant>) -> Result<(), FetchError> {
        let until = resume_at.unwrap_or_else(|| Instant::now() + self.config.backoff);
        tokio::select! {
            biased;
            Some(Ok((fetch_state, is_applied))) = self.blocked.join_next() => self.unblock(fetch_state, is_applied),
            added = tokio::time::timeout_at(until, self.added.recv()) => {
                if let Ok(Some(partition)) = added {
                    self.add(partition);
                }
            }
        }
        Ok(())
    }

    /// Starts a new session with all partitions that are not backing off.
    fn begin_session(&mut self) {
        self.session.restart();
        let delayed: HashSet<Key> = self.delayed.iter().map(|(_, key)| *key).collect();
        let keys: Vec<Key> = self.fetch_states.keys().filter(|key| !delayed.contains(key)).copied().collect();
        keys.into_iter().for_each(|key| self.want(key));
    }

    /// Returns a connection to the leader's current address. Reconnecting starts a new fetch session.
    async fn connected(&mut self) -> Result<Arc<Client>, FetchError> {
        let address = self.address().ok_or(FetchError::NoListener)?;
        if let Some(client) = self.connection.get(&address) {
            return Ok(client);
        }

        let client_id = client_id(self.me);
        let client =
            self.connection.get_or_connect(&self.connector, self.source, address, &client_id).await?;
        self.begin_session();
        Ok(client)
    }

    fn address(&self) -> Option<(String, u16)> {
        let metadata = self.metadata.borrow();
        let endpoint = metadata.image.endpoint(self.source, &self.config.listener)?;
        Some((endpoint.host.clone(), endpoint.port))
    }

    fn request(&mut self, wait: Duration) -> FetchRequest {
        let epoch = self.broker_status.borrow().epoch.map_or(-1, |epoch| epoch.0);
        let request = FetchRequest::default()
            .with_replica_state(
                ReplicaState::default().with_replica_id(self.me.0.into()).with_replica_epoch(epoch),
            )
            .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            .with_max_bytes(self.memory.limit(self.config.response_bytes));
        self.session.fill(request)
    }

    /// Appends the records of a response.
    async fn apply_response(&mut self, response: FetchResponse, leader: &Arc<Client>) {
        let responses = response.responses.into_iter().flat_map(|topic| {
            let id = topic.topic_id;
            topic.partitions.into_iter().map(move |partition| ((id, partition.partition_index), partition))
        });
        let appends = responses.filter_map(|(key, data)| {
            let mut fetch_state = self.fetch_states.remove(&key)?;
            let log = fetch_state.partition.log().clone();
            if data.records.as_ref().is_some_and(|records| !records.is_empty())
                && let Some(unblocked) = self.blocked_directories.unblocked(log.directory())
            {
                // An earlier append to this log directory is still waiting for the disk. Drop these records and
                // refetch them later, so that they do not keep this response in memory.
                self.session.forget(key);
                self.blocked.spawn(unblocked.map(|()| (fetch_state, true)));
                return None;
            }

            let leader = Arc::clone(leader);
            let throttles = Arc::clone(&self.throttles);
            let mut append = Box::pin(async move {
                let is_applied = fetch_state.apply_response(data, &leader, &throttles.follower).await;
                (fetch_state, is_applied)
            });
            Some(async move {
                tokio::select! {
                    biased;
                    done = &mut append => Ok(done),
                    () = log.writes_blocked() => Err((key, log.directory(), append)),
                }
            })
        });
        let mut appends = appends.fuse();
        let mut running = FuturesUnordered::new();
        let mut outcomes = Vec::new();
        loop {
            running.extend(appends.by_ref().take(APPENDS_MAX - running.len()));
            let Some(outcome) = running.next().await else { break };
            outcomes.push(outcome);
        }

        for outcome in outcomes {
            match outcome {
                Ok((fetch_state, is_applied)) => self.reschedule(fetch_state, is_applied),
                Err((key, directory, append)) => {
                    self.session.forget(key);
                    self.blocked.spawn(self.blocked_directories.track(directory, &self.memory, append));
                }
            }
        }
    }

    /// Decides when a partition is fetched next, after its response was applied (`is_applied`) or has failed.
    fn reschedule(&mut self, mut fetch_state: PartitionFetchState, is_applied: bool) {
        let key = fetch_state.key();
        let now = Instant::now();
        if !fetch_state.follows() {
            return self.session.forget(key);
        }
        if fetch_state.needs_epochs() {
            return self.look_up_epochs(fetch_state);
        }
        let paused_until = if is_applied {
            fetch_state.backoff.reset();
            fetch_state.throttled_until(&self.throttles.follower, now)
        } else {
            Some(now + fetch_state.backoff.next_delay())
        };
        let has_moved = fetch_state.has_moved();
        self.fetch_states.insert(key, fetch_state);
        if let Some(until) = paused_until {
            self.session.forget(key);
            self.delayed.insert((until, key));
        } else if has_moved || !self.session.contains(key) {
            self.want(key);
        }
    }

    /// Sets a partition aside until the leader has reported the epochs of its compacted records.
    fn look_up_epochs(&mut self, mut fetch_state: PartitionFetchState) {
        self.session.forget(fetch_state.key());
        self.busy_until = Instant::now() + BUSY;
        let (connection, address) = (Arc::clone(&self.query_connection), self.address());
        let fetching = address.as_ref().and_then(|address| self.connection.get(address));
        let mut interrupted = self.lookups.subscribe();
        self.blocked.spawn(async move {
            let lookup =
                async { fetch_state.look_up_epochs(&mut *connection.lock().await, address, fetching).await };
            let is_found = tokio::select! {
                biased;
                _ = interrupted.changed() => false,
                is_found = lookup => is_found,
            };
            fetch_state.end_lookup();
            (fetch_state, is_found)
        });
    }
}

fn client_id(me: BrokerId) -> String {
    format!("replica-fetcher-{me}")
}
