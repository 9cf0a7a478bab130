//! A group coordinator with a log in memory, topics, and a clock.

use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use coordinator::group::{
    Client, Commit, CommittedOffset, GroupConfig, Groups, ProtocolSettings, StreamsHeartbeat,
    StreamsHeartbeatResult, Topic, Topics, check_streams_heartbeat,
};
use coordinator::journal::{CoordinatorShard, Millis, Producer, Reply};
use kafka_protocol::ResponseError;
use tokio::sync::oneshot::Receiver;
use uuid::Uuid;
use wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId, TopicName, TopicPartition};
use wire::messages::streams::StreamsGroupHeartbeatRequest;

use crate::log::Log;

pub(crate) const GROUP: &str = "app";

/// The maximum number of metadata lookups without the clock advancing. Exceeding it indicates an endless loop in the
/// coordinator.
const LOOKUPS_MAX: usize = 20_000;

/// The cluster's topics, and the group's settings.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    topics: Mutex<Vec<Topic>>,
    version: AtomicI64,
    lookups: AtomicUsize,
    pub(crate) settings: Mutex<ProtocolSettings>,
}

impl Cluster {
    pub(crate) fn create(&self, name: &str, partitions: i32) {
        self.insert(TopicId(Uuid::from_u128(self.next_version() as u128)), name, partitions);
    }

    pub(crate) fn insert(&self, id: TopicId, name: &str, partitions: i32) {
        self.topics.lock().unwrap().push(Topic { id, name: name.into(), partitions });
    }

    pub(crate) fn add_partition(&self, name: &str) {
        self.topics
            .lock()
            .unwrap()
            .iter_mut()
            .find(|topic| topic.name.as_str() == name)
            .unwrap()
            .partitions += 1;
        self.next_version();
    }

    fn next_version(&self) -> i64 {
        self.version.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn count_lookup(&self) {
        assert!(self.lookups.fetch_add(1, Ordering::Relaxed) < LOOKUPS_MAX, "the coordinator never returns");
    }
}

impl Topics for Cluster {
    fn version(&self) -> i64 {
        self.count_lookup();
        self.version.load(Ordering::Relaxed)
    }

    fn by_name(&self, name: &str) -> Option<Topic> {
        self.topics.lock().unwrap().iter().find(|topic| topic.name.as_str() == name).cloned()
    }

    fn by_id(&self, id: TopicId) -> Option<Topic> {
        self.topics.lock().unwrap().iter().find(|topic| topic.id == id).cloned()
    }

    fn names(&self) -> Vec<TopicName> {
        self.topics.lock().unwrap().iter().map(|topic| topic.name.clone()).collect()
    }

    fn settings_of(&self, _group_id: &str, _common: &GroupConfig) -> Option<GroupConfig> {
        self.count_lookup();
        None
    }

    fn protocol_settings(&self, _group_id: &str) -> ProtocolSettings {
        self.settings.lock().unwrap().clone()
    }
}

pub(crate) struct Harness {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) groups: Groups,
    pub(crate) log: Log,
    pub(crate) now: Millis,
}

impl Harness {
    /// Creates a coordinator with these topics and partition counts, and with assignment delays disabled.
    pub(crate) fn new(topics: &[(&str, i32)]) -> Self {
        let (cluster, now) = (Arc::<Cluster>::default(), 1_000_000);
        topics.iter().for_each(|(name, partitions)| cluster.create(name, *partitions));
        let groups = Groups::new(Arc::default(), cluster.clone(), now);
        let harness = Self { cluster, groups, log: Log::default(), now };
        harness.configure(|settings| {
            settings.consumer_assignment_interval_ms = 0;
            (settings.streams.assignment_interval_ms, settings.streams.initial_rebalance_delay_ms) = (0, 0);
        });
        harness
    }

    pub(crate) fn configure(&self, change: impl FnOnce(&mut ProtocolSettings)) {
        change(&mut self.cluster.settings.lock().unwrap());
    }

    /// Commits the coordinator's pending writes, and returns the response that was waiting for them.
    pub(crate) fn finish<T>(&mut self, mut response: Receiver<T>) -> T {
        self.log.append(&mut self.groups, Ok(()), self.now);
        // Append again to commit the changes that were made while the first write was in flight.
        self.log.append(&mut self.groups, Ok(()), self.now);
        response.try_recv().expect("a response once the log has the records")
    }

    pub(crate) fn wait(&mut self, time_ms: Millis) {
        self.now += time_ms;
        self.groups.tick(self.now);
        self.log.append(&mut self.groups, Ok(()), self.now);
    }

    /// Simulates a failover by loading a new coordinator from the log.
    pub(crate) fn reload(&mut self) {
        self.groups = self.log.load(Groups::new(Arc::default(), self.cluster.clone(), self.now), self.now);
    }

    pub(crate) fn send_streams(
        &mut self,
        request: StreamsGroupHeartbeatRequest,
    ) -> Receiver<StreamsHeartbeatResult> {
        let (reply, response) = Reply::channel();
        match check_streams_heartbeat(&request) {
            Ok(()) => self.groups.streams_heartbeat(
                StreamsHeartbeat { request, version: 1, client: Client::default(), reply },
                self.now,
            ),
            Err(error) => reply.send(error.into()),
        }
        response
    }

    /// Commits an offset. `request` is `(is_transactional, version)`, and selects `TxnOffsetCommit` or `OffsetCommit`
    /// and its API version.
    pub(crate) fn commit(
        &mut self,
        member: (&'static str, i32),
        partition: (&str, i32),
        request: (bool, i16),
    ) -> Result<(), ResponseError> {
        let response = self.start_commit(member, partition, request);
        self.finish(response)
    }

    pub(crate) fn start_commit(
        &mut self,
        (member_id, generation): (&'static str, i32),
        (topic, partition): (&str, i32),
        (is_transactional, version): (bool, i16),
    ) -> Receiver<Result<(), ResponseError>> {
        let offset = CommittedOffset {
            offset: Offset(5),
            leader_epoch: LeaderEpoch::NONE,
            metadata: "".into(),
            committed_at: self.now,
            expires_at: None,
        };
        let commit = Commit {
            group_id: GROUP.into(),
            member_id: member_id.into(),
            instance_id: None,
            generation,
            producer: is_transactional.then_some(Producer { id: ProducerId(1), epoch: ProducerEpoch(0) }),
            offsets: vec![(TopicPartition::new(topic, partition), offset)],
        };
        let (reply, response) = Reply::channel();
        self.groups.commit_with_version(commit, version, reply, self.now);
        response
    }

    pub(crate) fn group_types(&self) -> Vec<String> {
        self.groups.list().map(|group| group.group_type.to_string()).collect()
    }
}

/// The (is transactional, version) pair that selects the newest version of OffsetCommit.
pub(crate) const PLAIN: (bool, i16) = (false, 10);
