//! Routes each item of a request (topic, partition, group, ...) to its broker, and retries transient failures.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::Request;
use tokio::time::{Instant, sleep, timeout};
use wire::ids::{BrokerId, TopicPartition};

use super::{Admin, Error, Peer, Results, check, only, text};

const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The most items in one request. Kafka's controller refuses operations of more than 10,000 records.
const SUBJECTS_MAX: usize = 2000;
/// A request for an offline partition or a fenced broker is retried only for the overall timeout divided by this
/// number, because recovery usually needs an operator. The same fraction limits the wait for brokers to apply a
/// metadata change.
const OFFLINE_DIVISOR: u32 = 6;

/// The key types of FindCoordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// The broker that serves a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Route {
    /// Any broker. Also used for controller APIs, which brokers forward to the controller.
    Any,
    /// The broker with the given id.
    Broker(BrokerId),
    /// The leader of this partition.
    Leader(TopicPartition),
    /// The coordinator of this group.
    Group(String),
    /// The coordinator of this transactional id.
    Transaction(String),
}

impl Route {
    fn retries(&self, error: &Error) -> bool {
        // Retry these errors for requests to a partition leader: a new leader may not know the partition yet, and
        // a leader with a full disk may soon be replaced.
        let is_leader_changing = matches!(
            error.code(),
            Some(ResponseError::UnknownTopicOrPartition | ResponseError::KafkaStorageError)
        );
        error.is_retriable() || (matches!(self, Self::Leader(_)) && is_leader_changing)
    }
}

/// The result of one attempt for one item of a request.
struct Attempt<T> {
    result: Result<T, Error>,
    is_final: bool,
}

impl Admin {
    /// Sends `request` to the broker that `route` selects, and converts the response with `read`. The request is
    /// retried if either the connection or `read` returns a retriable error.
    ///
    /// # Errors
    /// The first error that is not retriable, or the last one before the timeout.
    pub async fn call<R: Request + Clone, T>(
        &self,
        route: Route,
        request: R,
        read: impl Fn(R::Response) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.with_peer(route, async |peer| read(peer.call(request.clone()).await?)).await
    }

    /// Like [`call`](Self::call), for an exchange of several requests.
    ///
    /// # Errors
    /// The first error that is not retriable, or the last one before the timeout.
    pub async fn with_peer<T>(
        &self,
        route: Route,
        exchange: impl AsyncFn(&Peer) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let send = async |peer: &Peer, _: &[()]| Ok(vec![((), Ok(exchange(peer).await?))]);
        only(self.call_each([()], |()| route.clone(), send).await)
    }

    /// Groups `subjects` (topics, partitions, groups, ...) by destination broker, and calls `send` for all brokers
    /// concurrently. Subjects that fail with a retriable error are rerouted and resent until the timeout.
    pub async fn call_each<K: Ord + Clone, T>(
        &self,
        subjects: impl IntoIterator<Item = K>,
        route: impl Fn(&K) -> Route,
        send: impl AsyncFn(&Peer, &[K]) -> Result<Vec<(K, Result<T, Error>)>, Error>,
    ) -> Results<K, T> {
        let started = Instant::now();
        let mut backoff = BACKOFF_MIN;
        let mut pending: BTreeSet<K> = subjects.into_iter().collect();
        let mut results = Results::new();
        while !pending.is_empty() {
            let attempts = self.attempt(std::mem::take(&mut pending), &route, &send).await;
            for (subject, Attempt { result, is_final }) in attempts {
                let limit = match result {
                    Err(Error::NoLeader | Error::BrokerDown(_)) => self.options.timeout() / OFFLINE_DIVISOR,
                    _ => self.options.timeout(),
                };
                if result.is_err() {
                    self.forget(&route(&subject));
                }
                if is_final || started.elapsed() + backoff >= limit {
                    results.insert(subject, result);
                } else {
                    pending.insert(subject);
                }
            }

            if !pending.is_empty() {
                sleep(backoff).await;
                backoff = BACKOFF_MAX.min(backoff * 2);
            }
        }
        results
    }

    async fn attempt<K: Ord + Clone, T>(
        &self,
        subjects: BTreeSet<K>,
        route: &impl Fn(&K) -> Route,
        send: &impl AsyncFn(&Peer, &[K]) -> Result<Vec<(K, Result<T, Error>)>, Error>,
    ) -> Vec<(K, Attempt<T>)> {
        let resolved = self.resolve(&subjects.iter().map(route).collect()).await;
        let mut attempts = Vec::new();
        let mut batches = BTreeMap::<Option<BrokerId>, Vec<K>>::new();
        for subject in subjects {
            match resolved.get(&route(&subject)).cloned().unwrap_or(Err(Error::Omitted)) {
                Ok(broker) => batches.entry(broker).or_default().push(subject),
                Err(error) => {
                    attempts.push((subject, Attempt { is_final: !error.is_retriable(), result: Err(error) }));
                }
            }
        }

        let sent = batches.iter().map(|(broker, subjects)| self.send_to(*broker, subjects, send));
        for (subject, result) in join_all(sent).await.into_iter().flatten() {
            let is_final = !result.as_ref().is_err_and(|error| route(&subject).retries(error));
            attempts.push((subject, Attempt { result, is_final }));
        }
        attempts
    }

    async fn send_to<K: Ord + Clone, T>(
        &self,
        broker: Option<BrokerId>,
        subjects: &[K],
        send: &impl AsyncFn(&Peer, &[K]) -> Result<Vec<(K, Result<T, Error>)>, Error>,
    ) -> Vec<(K, Result<T, Error>)> {
        let mut responses = Results::new();
        let sent = async {
            let peer = match broker {
                Some(broker) => self.peer(broker).await?,
                None => self.any_peer().await?,
            };
            for chunk in subjects.chunks(SUBJECTS_MAX) {
                let sent = send(&peer, chunk).await;
                responses.extend(sent.inspect_err(|error| self.avoid_if_retriable(&peer, error))?);
            }
            Ok(())
        };
        let missing = sent.await.err().unwrap_or(Error::Omitted);

        let result_of = |subject: &K| {
            (subject.clone(), responses.remove(subject).unwrap_or_else(|| Err(missing.clone())))
        };
        subjects.iter().map(result_of).collect()
    }

    fn avoid_if_retriable(&self, peer: &Peer, error: &Error) {
        if error.is_retriable() {
            self.avoid(peer, error);
        }
    }

    fn forget(&self, route: &Route) {
        if let Route::Leader(partition) = route {
            self.state.lock().leaders.remove(partition);
        }
    }

    /// Looks up the destination broker of each route. `None` means that any broker can serve the request.
    async fn resolve(&self, routes: &BTreeSet<Route>) -> Results<Route, Option<BrokerId>> {
        let mut resolved = Results::new();
        let mut partitions = Vec::new();
        let mut groups = Vec::new();
        let mut transactions = Vec::new();
        for route in routes {
            match route {
                Route::Any => drop(resolved.insert(Route::Any, Ok(None))),
                Route::Broker(broker) => drop(resolved.insert(route.clone(), Ok(Some(*broker)))),
                Route::Leader(partition) => partitions.push(partition),
                Route::Group(group) => groups.push(group.as_str()),
                Route::Transaction(id) => transactions.push(id.as_str()),
            }
        }

        for (partition, leader) in self.leaders(&partitions).await {
            resolved.insert(Route::Leader(partition), leader.map(Some));
        }
        for (group, coordinator) in self.coordinators(GROUP, &groups).await {
            resolved.insert(Route::Group(group), coordinator.map(Some));
        }
        for (id, coordinator) in self.coordinators(TRANSACTION, &transactions).await {
            resolved.insert(Route::Transaction(id), coordinator.map(Some));
        }
        resolved
    }

    async fn leaders(&self, partitions: &[&TopicPartition]) -> Results<TopicPartition, BrokerId> {
        let unknown: BTreeSet<_> = {
            let state = self.state.lock();
            let unknown = partitions.iter().filter(|partition| !state.leaders.contains_key(**partition));
            unknown.map(|partition| partition.topic.to_string()).collect()
        };
        let unknown = Vec::from_iter(unknown);
        let described = match unknown.as_slice() {
            [] => Ok(Results::new()),
            names => self.once(async |peer| self.describe_topics(peer, names).await).await,
        };

        let state = self.state.lock();
        let leader = |partition: &TopicPartition| {
            if let Some(leader) = state.leaders.get(partition) {
                return Ok(*leader);
            }
            let topic = described.as_ref().map_err(Clone::clone)?.get(partition.topic.as_str());
            let topic = topic.ok_or(Error::Omitted)?.as_ref().map_err(Clone::clone)?;
            let found = topic.partition(partition.partition).ok_or(ResponseError::UnknownTopicOrPartition)?;
            found.leader.ok_or(Error::NoLeader)
        };
        partitions.iter().map(|partition| ((*partition).clone(), leader(partition))).collect()
    }

    async fn coordinators(&self, key_type: i8, keys: &[&str]) -> Results<String, BrokerId> {
        let mut found = Results::new();
        for keys in keys.chunks(SUBJECTS_MAX) {
            let request = FindCoordinatorRequest::default()
                .with_key_type(key_type)
                .with_coordinator_keys(keys.iter().copied().map(text).collect());
            match self.once(async |peer| peer.call(request).await).await {
                Ok(response) => found.extend(response.coordinators.into_iter().map(|coordinator| {
                    let checked = check(coordinator.error_code, coordinator.error_message.as_deref());
                    (coordinator.key.to_string(), checked.map(|()| BrokerId(coordinator.node_id.0)))
                })),
                Err(error) => found.extend(keys.iter().map(|key| ((*key).to_owned(), Err(error.clone())))),
            }
        }
        found
    }

    /// Runs `exchange` once against any reachable broker, without retrying.
    pub(super) async fn once<T>(
        &self,
        exchange: impl AsyncFnOnce(&Peer) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let peer = self.any_peer().await?;
        exchange(&peer).await.inspect_err(|error| self.avoid_if_retriable(&peer, error))
    }

    /// Runs `exchange` against all of `brokers` concurrently. An unreachable broker is not retried, so that it does
    /// not delay the results from the reachable brokers.
    pub async fn on_brokers<T>(
        &self,
        brokers: impl IntoIterator<Item = BrokerId>,
        exchange: impl AsyncFn(&Peer) -> Result<T, Error>,
    ) -> Results<BrokerId, T> {
        let deadline = Instant::now() + self.options.timeout();
        let on_broker = async |broker| loop {
            let peer = self.peer(broker).await?;
            match exchange(&peer).await {
                Err(error @ Error::Timeout { .. }) => {
                    self.avoid(&peer, &error);
                    return Err(error);
                }
                Err(error) if error.is_retriable() && Instant::now() < deadline => {
                    sleep(BACKOFF_MAX / 4).await
                }
                result => return result,
            }
        };
        let results = brokers.into_iter().map(async |broker| (broker, on_broker(broker).await));
        join_all(results).await.into_iter().collect()
    }

    /// Waits briefly for all running brokers to apply a change that the controller has committed, so that the next
    /// command sees the change on any broker. Timing out is not an error, because the change is already committed.
    pub(crate) async fn until_applied(&self, is_applied: impl AsyncFn(&Peer) -> Result<bool, Error>) {
        let everywhere = async {
            let Ok(cluster) = self.cluster().await else { return };
            let poll = async |peer: &Peer| {
                while !is_applied(peer).await? {
                    sleep(BACKOFF_MIN).await;
                }
                Ok(())
            };
            self.on_brokers(cluster.running(), poll).await;
        };
        timeout(self.options.timeout() / OFFLINE_DIVISOR, everywhere).await.unwrap_or_default();
    }
}
