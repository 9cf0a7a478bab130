//! A group coordinator with a log in memory, topics, and a clock.

use std::sync::{Arc, Mutex};

use coordinator::group::{
    Client, Commit, CommittedOffset, Groups, ProtocolSettings, StreamsHeartbeat, StreamsHeartbeatResult,
    Topic, Topics, check_streams_heartbeat,
};
use coordinator::journal::{CoordinatorShard, Millis, Producer, Reply};
use kafka_protocol::ResponseError;
use tokio::sync::oneshot::Receiver;
use uuid::Uuid;
use wire::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId, TopicName, TopicPartition};
use wire::messages::streams::StreamsGroupHeartbeatRequest;

use crate::log::Log;

pub(crate) const GROUP: &str = "app";

/// The cluster's topics, and the group's settings.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    topics: Mutex<Vec<Topic>>,
    pub(crate) settings: Mutex<ProtocolSettings>,
}

impl Cluster {
    pub(crate) fn create(&self, name: &str, partitions: i32) {
        let mut topics = self.topics.lock().unwrap();
        let id = TopicId(Uuid::from_u128(topics.len() as u128 + 1));
        topics.push(Topic { id, name: name.into(), partitions });
    }
}

impl Topics for Cluster {
    fn version(&self) -> i64 {
        self.topics.lock().unwrap().len() as i64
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
    /// Assignments are not delayed, unless a test sets that.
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

    /// Appends what is pending, and returns the response.
    pub(crate) fn finish<T>(&mut self, mut response: Receiver<T>) -> T {
        self.log.append(&mut self.groups, Ok(()), self.now);
        response.try_recv().expect("a response once the log has the records")
    }

    pub(crate) fn wait(&mut self, time_ms: Millis) {
        self.now += time_ms;
        self.groups.tick(self.now);
        self.log.append(&mut self.groups, Ok(()), self.now);
    }

    /// Another coordinator takes over.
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

    /// Commits an offset with OffsetCommit, or with TxnOffsetCommit, of `version`.
    pub(crate) fn commit(
        &mut self,
        (member_id, generation): (&'static str, i32),
        (topic, partition): (&str, i32),
        (is_transactional, version): (bool, i16),
    ) -> Result<(), ResponseError> {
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
        self.finish(response)
    }

    pub(crate) fn group_types(&self) -> Vec<String> {
        self.groups.list().map(|group| group.group_type.to_string()).collect()
    }
}

/// The newest OffsetCommit.
pub(crate) const PLAIN: (bool, i16) = (false, 10);
