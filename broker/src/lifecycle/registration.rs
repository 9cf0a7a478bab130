//! Registers the broker, sends its heartbeats, reports directory changes, and requests a controlled shutdown.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, ElectLeadersRequest, TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes};
use metadata::PartitionImage;
use metadata::controller::{LOG_REPORT_FEATURE, REPLICA_LIMIT_FEATURE, replica_limit_level};
use storage::DirectoryStatus;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;
use wire::ids::{BrokerEpoch, DirectoryId};

use super::controllers::{ControllerError, Controllers};
use super::directory_ids::DirectoryIds;
use super::heartbeat::{BrokerHeartbeat, BrokerHeartbeatReply};
use super::identity::{IS_COPY_TAG, Identity, PROBLEMS_TAG};
use super::placed::Placed;
use super::state::{Event, State};
use super::{LifecycleConfig, Metadata};
use crate::memory::BUDGET;
use crate::network::Backoff;

/// The heartbeat interval while the broker waits for the controller to act.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The timeout of ElectLeaders.
const ELECTION_MS: i32 = 5000;

/// How long the fetched metadata may lag behind a change of directories that the controller has confirmed.
const METADATA_LAG_MAX: Duration = Duration::from_secs(5);

/// Plimsoll-specific features in the broker's registration. Each range includes level 0, so that a controller that
/// does not know the feature still accepts the broker.
fn extensions() -> [(&'static str, RangeInclusive<i16>); 2] {
    [(LOG_REPORT_FEATURE, 0..=1), (REPLICA_LIMIT_FEATURE, 0..=replica_limit_level(BUDGET.replicas_max()))]
}

/// A listener in the broker's registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedListener {
    /// The listener's name, as configured in `listeners`.
    pub name: String,
    /// The host that others connect to.
    pub host: String,
    /// The port that others connect to.
    pub port: u16,
    /// Kafka's numeric id of the security protocol, such as 0 for PLAINTEXT.
    pub security_protocol: i16,
}

/// The broker's registration status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BrokerStatus {
    /// The broker's lifecycle state.
    pub state: State,
    /// The broker epoch that the controller assigned at registration.
    pub epoch: Option<BrokerEpoch>,
    /// Whether the broker must stay fenced because none of its log directories can serve a replica. A directory that
    /// is merely saturated (out of space) can still serve replicas.
    pub is_full: bool,
}

impl BrokerStatus {
    /// Whether to accept clients. A broker that is fenced for lack of usable directories still serves admin
    /// requests.
    #[must_use]
    pub fn can_serve(&self) -> bool {
        self.state == State::Serving || (self.is_full && self.state == State::Fenced)
    }
}

#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error("the controller refused: {0}")]
    Refused(ResponseError),
}

/// The purpose of a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Heartbeat {
    /// Reports the broker's whole state.
    Report,
    /// Keeps the session while another request has yet to succeed. It reports no directory, and asks a fenced
    /// broker to stay so.
    KeepAlive,
}

/// The task that sends the broker's registrations and heartbeats. Using a single task keeps them in order.
#[derive(Debug)]
pub(super) struct Registrar {
    config: LifecycleConfig,
    identity: Arc<Identity>,
    controllers: Arc<Controllers>,
    /// The controller handles a connection's requests one by one, so heartbeats have a connection of their own.
    heartbeats: Controllers,
    heartbeat_sent_at: Instant,
    directories: watch::Receiver<Vec<DirectoryStatus>>,
    metadata: watch::Receiver<Metadata>,
    ready: watch::Receiver<bool>,
    broker_status: watch::Sender<BrokerStatus>,
    /// The directory ids that the controller considers online.
    registered: HashSet<DirectoryId>,
    /// When the controller last confirmed a change of `registered`.
    registered_at: Instant,
    /// Whether partitions may still be leaderless after a log directory has come back online.
    has_leaderless: bool,
    /// Whether a registration may have taken effect without the broker learning its epoch.
    is_outcome_unknown: bool,
}

impl Registrar {
    pub(super) fn new(
        config: LifecycleConfig,
        identity: Arc<Identity>,
        controllers: Arc<Controllers>,
        directories: watch::Receiver<Vec<DirectoryStatus>>,
        metadata: watch::Receiver<Metadata>,
        ready: watch::Receiver<bool>,
        broker_status: watch::Sender<BrokerStatus>,
    ) -> Self {
        let registered = HashSet::new();
        Self {
            config,
            identity,
            heartbeats: controllers.apart(),
            heartbeat_sent_at: Instant::now(),
            controllers,
            directories,
            metadata,
            ready,
            broker_status,
            registered,
            registered_at: Instant::now(),
            has_leaderless: false,
            is_outcome_unknown: false,
        }
    }

    /// Registers the broker and sends heartbeats, until the controller allows the shutdown.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        let mut refused = None;
        let mut backoff = Backoff::default();
        while self.state() != State::Left {
            let reported = self.report(&stop).await.inspect(|()| backoff.reset());
            let pause = match reported {
                Ok(()) if self.identity.is_copy() => self.config.heartbeat_interval,
                Ok(()) if self.state() == State::Registering || self.has_leaderless => POLL_INTERVAL,
                Ok(()) => self.config.heartbeat_interval,
                Err(error) => {
                    // Log each error once, not on every retry.
                    let error = error.to_string();
                    if refused.as_ref() != Some(&error) {
                        tracing::warn!(error, "registration or heartbeat failed; retrying");
                        refused = Some(error);
                    }
                    backoff.next_delay()
                }
            };
            self.pause(pause, &stop).await;
        }
    }

    fn state(&self) -> State {
        self.broker_status.borrow().state
    }

    fn step(&self, event: Event) {
        self.broker_status.send_if_modified(|broker_status| {
            let next = broker_status.state.transition(event);
            let changed = next != broker_status.state;
            if changed {
                tracing::info!(from = ?broker_status.state, to = ?next, "broker state changed");
            }
            broker_status.state = next;
            changed
        });
    }

    /// Waits until the next heartbeat is due. A directory change ends the wait, because leaders in a failed
    /// directory reject appends until the controller moves them.
    async fn pause(&mut self, pause: Duration, stop: &CancellationToken) {
        let state = self.state();
        if state == State::Left {
            return;
        }
        let fenced = state == State::Fenced;
        // A shutdown counts as clean only with the epoch of the last registration.
        let awaits_epoch = state == State::Registering && self.is_outcome_unknown;
        tokio::select! {
            () = tokio::time::sleep(if state == State::Leaving { POLL_INTERVAL } else { pause }) => {}
            Ok(()) = self.directories.changed() => {}
            // A new controller fences a dead broker early only after it has heard from a running one.
            () = self.controllers.until_replaced() => {}
            Ok(()) = self.ready.changed(), if fenced => {}
            Ok(()) = self.metadata.changed(), if fenced => {}
            () = stop.cancelled(), if state != State::Leaving && !awaits_epoch => self.step(Event::Stopped),
        }
    }

    /// Sends the registration and heartbeats that the current state calls for.
    ///
    /// Failed directories are reported first, in a heartbeat, so that their partitions get new leaders quickly. A
    /// heartbeat cannot bring a directory back online, so if one has recovered, this then registers again with the
    /// new directory list.
    async fn report(&mut self, stop: &CancellationToken) -> Result<(), RequestError> {
        if self.identity.is_copy() {
            // This process was started on a copy of a running broker's disk, and must never join the cluster. Keep
            // sending a registration so that the controller reports the conflict, but list no directories, so that it
            // is always rejected.
            return Ok(self.controllers.call(self.registration(&HashSet::new())).await.map(drop)?);
        }
        self.read_registration();
        let directories = self.directories();
        if self.state() != State::Registering && !self.registered.is_disjoint(&directories.impaired) {
            match self.open_reserves(&directories).await {
                Ok(()) => {}
                // Waiting would keep the other partitions from their healthy replicas.
                Err(RequestError::Refused(error)) if !error.is_retriable() => {
                    tracing::warn!(%error, "cannot keep the partitions of a full log directory online");
                }
                Err(error) => return Err(error),
            }
            self.heartbeat(&directories, Heartbeat::Report).await?;
        }
        if self.state() == State::Registering || !directories.usable.is_subset(&self.registered) {
            self.has_leaderless = self.state() == State::Serving;
            self.register(&directories.usable, &directories).await?;
        } else if self.state() == State::Serving {
            self.elect_leaderless(&directories).await?;
        }
        // A broker that was stopped while it registered must not ask to be unfenced.
        if stop.is_cancelled() {
            self.step(Event::Stopped);
        }
        self.heartbeat(&directories, Heartbeat::Report).await
    }

    /// Takes the registered directories from the metadata, because a request that timed out may still take effect,
    /// even after a later one.
    fn read_registration(&mut self) {
        let metadata = self.metadata.borrow();
        if !metadata.is_caught_up() || self.registered_at.elapsed() < METADATA_LAG_MAX {
            return;
        }
        // A registration has no directories below metadata.version 3.7-IV2.
        if let Some(broker) = metadata.image.broker(self.config.node_id)
            && Some(broker.epoch) == self.broker_status.borrow().epoch
            && !broker.directories.is_empty()
        {
            self.registered = broker.directories.iter().copied().collect();
        }
    }

    /// Sends a request other than a heartbeat, and keeps the session while it waits for the response.
    async fn call<R: Request>(
        &mut self,
        request: R,
        directories: &DirectoryIds,
    ) -> Result<R::Response, ControllerError> {
        let controllers = Arc::clone(&self.controllers);
        let answered = CancellationToken::new();
        let exchange = async {
            let _answered = answered.drop_guard_ref();
            controllers.call(request).await
        };
        tokio::join!(exchange, self.keep_alive(directories, &answered)).0
    }

    /// Sends the heartbeats that fall due until `stop`.
    async fn keep_alive(&mut self, directories: &DirectoryIds, stop: &CancellationToken) {
        while !stop.is_cancelled() && !matches!(self.state(), State::Registering | State::Left) {
            let left = self.config.heartbeat_interval.saturating_sub(self.heartbeat_sent_at.elapsed());
            if !left.is_zero() {
                stop.run_until_cancelled(tokio::time::sleep(left)).await;
            } else if let Err(error) = self.heartbeat(directories, Heartbeat::KeepAlive).await {
                tracing::debug!(%error, "a heartbeat during another request failed");
            }
        }
    }

    /// Requests elections for leaderless partitions that this broker could lead. Apache Kafka's controllers do not
    /// start an election when a directory or log comes back online on a broker that stayed registered.
    async fn elect_leaderless(&mut self, directories: &DirectoryIds) -> Result<(), RequestError> {
        let metadata = self.metadata.borrow().clone();
        if !metadata.is_caught_up() {
            return Ok(());
        }
        let me = self.config.node_id;
        let is_here = |partition: &PartitionImage| {
            (partition.isr.contains(&me) || partition.eligible.contains(&me))
                && partition.directory_of(me).is_some_and(|directory| self.registered.contains(&directory))
        };
        let mut leaderless = BTreeMap::<&str, Vec<i32>>::new();
        for (topic, index, _) in metadata.image.leaderless_partitions_of(me).filter(|(.., it)| is_here(it)) {
            leaderless.entry(topic.name.as_str()).or_default().push(index);
        }
        let leaderless = leaderless.into_iter().map(|(name, indexes)| {
            let name = TopicName(StrBytes::from_string(name.to_owned()));
            TopicPartitions::default().with_topic(name).with_partitions(indexes)
        });
        let leaderless: Vec<TopicPartitions> = leaderless.collect();
        self.has_leaderless = !leaderless.is_empty();
        if self.has_leaderless {
            let request = ElectLeadersRequest::default().with_topic_partitions(Some(leaderless));
            self.call(request.with_timeout_ms(ELECTION_MS), directories).await?;
        }
        Ok(())
    }

    fn directories(&mut self) -> DirectoryIds {
        let image = Arc::clone(&self.metadata.borrow().image);
        let directories = self.directories.borrow_and_update().clone();
        DirectoryIds::of(self.config.node_id, &directories, &self.registered, &image)
    }

    /// Keeps partitions online whose only usable replica is in a directory that has just filled. The directory's id
    /// is about to be reported as offline, so this registers a second id for it (the reserve id), and assigns those
    /// replicas to that id.
    async fn open_reserves(&mut self, directories: &DirectoryIds) -> Result<(), RequestError> {
        let filled: HashSet<_> = self.registered.intersection(&directories.saturated).copied().collect();
        if filled.is_empty() {
            return Ok(());
        }
        let reserves: HashSet<_> = filled.iter().map(|id| id.reserve()).collect();
        if !reserves.is_subset(&self.registered) {
            self.register(&(&self.registered | &reserves), directories).await?;
        }
        let me = self.config.node_id;
        let image = Arc::clone(&self.metadata.borrow().image);
        for moves in Placed::without_successor(&image, me, &filled).chunks(Placed::REQUEST_MAX) {
            let request = Placed::request(me, self.broker_status.borrow().epoch, moves);
            // Ignore per-partition errors: the replica manager retries rejected directory assignments.
            let response = self.call(request, directories).await?;
            if let Some(error) = ResponseError::try_from_code(response.error_code) {
                return Err(RequestError::Refused(error));
            }
        }
        Ok(())
    }

    async fn register(
        &mut self,
        ids: &HashSet<DirectoryId>,
        directories: &DirectoryIds,
    ) -> Result<(), RequestError> {
        if self.state() == State::Left {
            return Ok(());
        }
        let response = self.call(self.registration(ids), directories).await;
        self.is_outcome_unknown |=
            matches!(response, Err(ControllerError::Timeout(_) | ControllerError::Call { .. }));
        let response = response?;
        let error = ResponseError::try_from_code(response.error_code);
        // A controller that loses its leadership refuses a registration that its successor may still commit.
        self.is_outcome_unknown = error.is_some_and(|error| error.is_retriable());
        if let Some(error) = error {
            if error == ResponseError::DuplicateBrokerRegistration {
                self.identity.set_duplicate(true);
            }
            // The controller reports another running broker with the same directory ids. Treat this process as the
            // clone only if it has never registered; otherwise it is the original.
            if response.unknown_tagged_fields.contains_key(&IS_COPY_TAG)
                && self.broker_status.borrow().epoch.is_none()
            {
                self.identity.mark_as_copy();
            }
            return Err(RequestError::Refused(error));
        }
        self.identity.set_duplicate(false);
        self.registered.clone_from(ids);
        self.registered_at = Instant::now();
        self.broker_status
            .send_modify(|broker_status| broker_status.epoch = Some(BrokerEpoch(response.broker_epoch)));
        self.step(Event::Registered);
        Ok(())
    }

    fn registration(&self, directories: &HashSet<DirectoryId>) -> BrokerRegistrationRequest {
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        let listeners = self.config.listeners.iter().flat_map(|listener| {
            // Register each listener name both in upper case, which Kafka looks up, and as configured, which
            // release 0.1.0 looks up.
            let names = BTreeSet::from([listener.name.to_ascii_uppercase(), listener.name.clone()]);
            names.into_iter().map(move |name| {
                Listener::default()
                    .with_name(text(&name))
                    .with_host(text(&listener.host))
                    .with_port(listener.port)
                    .with_security_protocol(listener.security_protocol)
            })
        });
        let features =
            metadata::SUPPORTED_FEATURES.iter().cloned().chain(extensions()).map(|(name, levels)| {
                Feature::default()
                    .with_name(text(name))
                    .with_min_supported_version(*levels.start())
                    .with_max_supported_version(*levels.end())
            });
        let mut log_dirs: Vec<Uuid> = directories.iter().map(|directory| directory.0).collect();
        log_dirs.sort_unstable();
        BrokerRegistrationRequest::default()
            .with_broker_id(self.config.node_id.0.into())
            .with_cluster_id(text(&self.config.cluster_id))
            .with_incarnation_id(self.identity.incarnation)
            .with_listeners(listeners.collect())
            .with_features(features.collect())
            .with_rack(self.config.rack.as_deref().map(text))
            .with_log_dirs(log_dirs)
            .with_unknown_tagged_field(IS_COPY_TAG, Bytes::new())
            .with_previous_broker_epoch(self.config.previous_epoch.map_or(-1, |epoch| epoch.0))
    }

    /// Sends a heartbeat. The broker asks to be fenced until it has caught up, and while none of its
    /// directories can serve a replica.
    async fn heartbeat(
        &mut self,
        directories: &DirectoryIds,
        purpose: Heartbeat,
    ) -> Result<(), RequestError> {
        let state = self.state();
        // The controller has released the broker, and would take a heartbeat as a request to unfence it.
        if state == State::Left {
            return Ok(());
        }
        let (offset, caught_up) = {
            let metadata = self.metadata.borrow_and_update();
            (metadata.offset, metadata.is_caught_up())
        };
        let ready = *self.ready.borrow_and_update() && caught_up && purpose == Heartbeat::Report;
        let can_lead = directories.can_lead && (ready || state == State::Serving);

        let epoch = self.broker_status.borrow().epoch.unwrap_or(BrokerEpoch(-1));
        let lost = match purpose {
            Heartbeat::Report => &self.registered & &directories.impaired,
            Heartbeat::KeepAlive => HashSet::new(),
        };
        let request = BrokerHeartbeatRequest::default()
            .with_broker_id(self.config.node_id.0.into())
            .with_broker_epoch(epoch.0)
            .with_current_metadata_offset(offset.0 - 1)
            .with_want_fence(!can_lead)
            .with_want_shut_down(state == State::Leaving)
            .with_offline_log_dirs(lost.iter().map(|id| id.0).collect())
            .with_unknown_tagged_field(PROBLEMS_TAG, Bytes::new());
        let request = BrokerHeartbeat::new(request, directories.cordoned.clone());

        self.heartbeat_sent_at = Instant::now();
        let BrokerHeartbeatReply(response) = self.heartbeats.call(request).await?;
        match ResponseError::try_from_code(response.error_code) {
            None => {}
            Some(ResponseError::StaleBrokerEpoch | ResponseError::BrokerIdNotRegistered) => {
                self.step(Event::Forgotten);
                return Ok(());
            }
            Some(error) => return Err(RequestError::Refused(error)),
        }

        let problems = response.unknown_tagged_fields.get(&PROBLEMS_TAG);
        self.identity.set_controller_problems(
            problems.and_then(|json| serde_json::from_slice(json).ok()).unwrap_or_default(),
        );
        if !lost.is_empty() {
            self.registered = &self.registered - &lost;
            self.registered_at = Instant::now();
        }
        self.broker_status.send_if_modified(|broker_status| {
            std::mem::replace(&mut broker_status.is_full, !directories.can_lead) == directories.can_lead
        });

        self.step(Event::Answered { fenced: response.is_fenced });
        if response.should_shut_down {
            self.step(Event::Released);
        }
        Ok(())
    }
}
