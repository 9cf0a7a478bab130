//! One client's connections and metadata, and the checks that apply to every request.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, FindCoordinatorRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};
use wire::client::{CallError, Client as Connection};

use super::ClientId;
use crate::check::records::Partition;
use crate::check::retries::Answer;
use crate::check::{Kind, report};
use crate::network::Stream;
use crate::os::clock;
use crate::plan::{Client, NodeId};
use crate::random::Random;
use crate::world::view::{Assignment, View};
use crate::world::{BROKER_PORT, World, address};

/// How long a node may take beyond the wait that a request asks for. Its own calls to other nodes time out sooner.
const ANSWER_MS_MAX: u64 = 25_000;

/// No client here gives a reason for these, and real ones end when they get them.
const FATAL: &[ResponseError] = &[
    ResponseError::UnknownServerError,
    ResponseError::MessageTooLarge,
    ResponseError::RecordListTooLarge,
    ResponseError::InvalidCommitOffsetSize,
    ResponseError::InvalidRequest,
    ResponseError::InvalidRecord,
    ResponseError::UnsupportedVersion,
];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Coordinator {
    Group = 0,
    Transaction = 1,
}

pub(crate) struct Session {
    pub(crate) world: &'static World,
    pub(crate) random: Random,
    pub(crate) client: Client,
    /// `None` for the simulator's own sessions.
    pub(crate) id: Option<ClientId>,
    /// The earliest time at which the coordinator may abort the client's transaction.
    pub(super) transaction_expires_ms: u64,
    /// When it last forgot where leaders and coordinators are.
    forgot_ms: u64,
    /// When it sent its latest request, and to which node.
    asked: (u64, NodeId),
    host: usize,
    connections: BTreeMap<NodeId, Connection>,
    view: View,
    coordinators: BTreeMap<(Coordinator, String), NodeId>,
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

impl Session {
    pub(crate) fn new(world: &'static World, host: usize, id: Option<ClientId>) -> Self {
        let own = Client { timeout_ms: 5000, ..Client::default() };
        Self {
            world,
            random: Random::new(world.random.borrow_mut().next()),
            client: id.map_or(own, |(index, _)| world.plan.clients[index].clone()),
            id,
            transaction_expires_ms: u64::MAX,
            forgot_ms: clock::now_ms(),
            asked: (0, 0),
            host,
            connections: BTreeMap::new(),
            view: View::default(),
            coordinators: BTreeMap::new(),
        }
    }

    pub(crate) fn topic_name(&self, topic: usize) -> TopicName {
        TopicName(text(&self.world.plan.topics[topic].name))
    }

    pub(crate) fn partitions(&self, topic: usize) -> usize {
        self.world.plan.topics[topic].partitions.len()
    }

    /// Notes that the client has done all that it is meant to do.
    pub(crate) fn note_success(&self) {
        if let Some(id) = self.id {
            self.world.clients.borrow_mut().succeeded_ms.insert(id, clock::now_ms());
        }
    }

    pub(crate) async fn pause(&mut self) {
        let pause_ms_max = if self.world.is_ending.get() { 1000 } else { self.client.pause_ms_max };
        clock::sleep(self.random.between(1, pause_ms_max)).await;
    }

    /// Waits before a retry, and forgets where leaders and coordinators are.
    pub(crate) async fn back_off(&mut self) {
        self.view = View::default();
        self.coordinators.clear();
        clock::sleep(self.random.between(100, 1500)).await;
        self.forgot_ms = clock::now_ms();
    }

    /// Whether `code` is no error.
    pub(crate) fn is_ok(&self, api: ApiKey, code: i16) -> bool {
        let Some(error) = ResponseError::try_from_code(code) else { return true };
        tracing::debug!("client {:?}: {api:?} gets {error:?}", self.id);
        if let Some(id) = self.id {
            self.world.clients.borrow_mut().last_errors.insert(id, format!("{api:?}: {error:?}"));
            self.world.retries.borrow_mut().on_error(Answer {
                client: id,
                node: self.asked.1,
                api,
                error,
                asked_ms: self.asked.0,
                answered_ms: clock::now_ms(),
                metadata_ms: self.forgot_ms,
                transaction_expires_ms: self.transaction_expires_ms,
            });
        }
        if FATAL.contains(&error) {
            report(Kind::Refused, format!("client {:?} gets {error:?} for {api:?}", self.id));
        }
        false
    }

    /// Sends a request in one of `versions`, which asks the node to wait up to `wait_ms`. With `None`, its outcome is
    /// unknown.
    pub(crate) async fn call<R: Request>(
        &mut self,
        node: NodeId,
        request: R,
        versions: RangeInclusive<i16>,
        wait_ms: u64,
    ) -> Option<R::Response> {
        self.call_all(node, vec![request], versions, wait_ms).await.pop()
    }

    /// Like [`call`](Self::call), but sends all requests before it reads a response. It returns the responses up to
    /// the first that is lost.
    pub(super) async fn call_all<R: Request>(
        &mut self,
        node: NodeId,
        requests: Vec<R>,
        versions: RangeInclusive<i16>,
        wait_ms: u64,
    ) -> Vec<R::Response> {
        let version =
            versions.start() + (versions.end() - versions.start()) * self.client.version_percent as i16 / 100;
        let mut responses = Vec::new();
        let Some(connection) = self.take_connection(node).await else { return responses };
        if let Some((client, _)) = self.id {
            self.world.on_request(client, R::KEY, node);
        }
        if requests.len() > 1 {
            self.world.on_pipelined(node);
        }
        self.asked = (clock::now_ms(), node);
        let mut calls = FuturesOrdered::from_iter(
            requests.into_iter().map(|request| connection.call_at(request, version)),
        );
        while !calls.is_empty() {
            match self.await_answer::<R, _>(node, calls.next(), wait_ms).await.flatten() {
                Some(Ok(response)) => responses.push(response),
                None | Some(Err(CallError::Closed)) => return responses,
                Some(Err(error)) => panic!("API {} in version {version}: {error}", R::KEY),
            }
        }
        drop(calls);
        self.connections.insert(node, connection);
        responses
    }

    /// Waits for an answer up to the client's timeout, and checks that a node without a fault gives it in time.
    async fn await_answer<R: Request, T>(
        &self,
        node: NodeId,
        answer: impl Future<Output = T>,
        wait_ms: u64,
    ) -> Option<T> {
        let sent_ms = clock::now_ms();
        let answer =
            tokio::time::timeout(Duration::from_millis(self.client.timeout_ms + wait_ms), answer).await;
        let took_ms = clock::now_ms() - sent_ms;
        if took_ms > wait_ms + ANSWER_MS_MAX && self.world.health.borrow().is_undisturbed_since(node, sent_ms)
        {
            let api = ApiKey::try_from(R::KEY);
            report(
                Kind::Unanswered,
                format!("node {node} has not answered {api:?} of client {:?} for {took_ms} ms", self.id),
            );
        }
        answer.ok()
    }

    async fn take_connection(&mut self, node: NodeId) -> Option<Connection> {
        let timeout = Duration::from_millis(self.client.timeout_ms.min(10_000));
        match self.connections.remove(&node) {
            Some(connection) if !connection.is_closed() => Some(connection),
            _ => tokio::time::timeout(timeout, self.connect(node)).await.ok()?,
        }
    }

    async fn connect(&self, node: NodeId) -> Option<Connection> {
        let stream = Stream::connect(address(self.host), (address(node), BROKER_PORT).into()).await.ok()?;
        let (reader, writer) = tokio::io::split(stream);
        Connection::over(reader, writer, "simulation").await.ok()
    }

    /// The metadata that `node` has of the plan's topics, or of all.
    pub(crate) async fn metadata(&mut self, node: NodeId, of_all: bool) -> Option<View> {
        let named = |topic| MetadataRequestTopic::default().with_name(Some(self.topic_name(topic)));
        let topics = if of_all { None } else { Some((0..self.world.plan.topics.len()).map(named).collect()) };
        let request = MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false);
        self.call(node, request, 10..=12, 0).await.map(View::from)
    }

    /// The partition's assignment, if it has a leader.
    pub(crate) async fn assignment(&mut self, (topic, partition): Partition) -> Option<Assignment> {
        let name = &self.world.plan.topics[topic].name;
        if self.view.partition(name, partition).is_none_or(|assignment| assignment.leader.is_none()) {
            let node = self.random.pick(&self.world.plan.cluster.brokers);
            self.view = self.metadata(node, false).await?;
        }
        self.view.partition(name, partition).filter(|assignment| assignment.leader.is_some()).cloned()
    }

    pub(crate) async fn coordinator(&mut self, kind: Coordinator, key: &str) -> Option<NodeId> {
        if let Some(node) = self.coordinators.get(&(kind, key.to_owned())) {
            return Some(*node);
        }
        let node = self.random.pick(&self.world.plan.cluster.brokers);
        let request = FindCoordinatorRequest::default().with_key(text(key)).with_key_type(kind as i8);
        let response = self.call(node, request, 1..=3, 0).await?;
        if !self.is_ok(ApiKey::FindCoordinator, response.error_code) {
            return None;
        }
        self.coordinators.insert((kind, key.to_owned()), response.node_id.0 as NodeId);
        Some(response.node_id.0 as NodeId)
    }

    /// Lets faults aim at the coordinator of this key.
    pub(crate) fn note_coordinator(&self, kind: Coordinator, key: &str) {
        if let Some((client, _)) = self.id {
            self.world.clients.borrow_mut().coordinated_by.insert(client, (kind, key.to_owned()));
        }
    }
}
