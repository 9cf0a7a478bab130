//! A member of a streams group (KIP-1071) whose topology only reads one topic.
//!
//! librdkafka does not implement the streams group protocol, so the member sends heartbeats and offset commits
//! directly. It uses librdkafka only to fetch the partitions of its active tasks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::message::Message as _;
use rdkafka::{Offset, TopicPartitionList};
use serde_json::{Value, json};

use super::{Commit, Member, POLL, Stamp, leave};
use crate::protocol::Connection;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const SUBTOPOLOGY: &str = "0";
const JOIN_EPOCH: i64 = 0;
const LEAVE_EPOCH: i64 = -1;

pub(super) struct StreamsMember {
    member: Member,
    consumer: BaseConsumer,
    brokers: Vec<SocketAddr>,
    group: String,
    topic: String,
    id: String,
    /// The connection to the coordinator, while the member is in the group.
    coordinator: Option<Connection>,
    epoch: i64,
    /// The partitions of the member's active tasks.
    tasks: Vec<i32>,
    /// The offset to commit for each partition that the member has read since its last commit.
    positions: BTreeMap<i32, i64>,
}

impl StreamsMember {
    pub(super) fn new(
        member: Member,
        consumer: BaseConsumer,
        bootstrap: &str,
        group: &str,
        topic: &str,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            id: format!("{group}-{}", member.number),
            member,
            consumer,
            brokers: bootstrap.split(',').map(str::parse).collect::<Result<_, _>>()?,
            group: group.into(),
            topic: topic.into(),
            coordinator: None,
            epoch: JOIN_EPOCH,
            tasks: Vec::new(),
            positions: BTreeMap::new(),
        })
    }

    pub(super) fn run(mut self) {
        while !self.member.is_stopped() {
            // Rejoin the group after any error, because a lost response may have changed the member's task
            // assignment.
            if self.commit().and_then(|()| self.heartbeat()).is_err() {
                self.coordinator = None;
                self.epoch = JOIN_EPOCH;
                // Ignore the result, because clearing the assignment cannot fail.
                let _ = self.assign(Vec::new());
            }
            self.read_for(HEARTBEAT_INTERVAL);
        }
        if self.coordinator.is_some() && self.commit().is_ok() {
            self.epoch = LEAVE_EPOCH;
            // Send a final heartbeat to leave the group. Ignore a failure, because the coordinator then removes the
            // member when its session expires.
            let _ = self.heartbeat();
        }
        leave(self.consumer);
    }

    fn read_for(&mut self, duration: Duration) {
        let started = Instant::now();
        while started.elapsed() < duration && !self.member.is_stopped() {
            if let Some(Ok(message)) = self.consumer.poll(POLL) {
                self.member.record_read(message.partition(), message.offset(), Stamp::of(&message));
                self.positions.insert(message.partition(), message.offset() + 1);
            }
        }
    }

    fn heartbeat(&mut self) -> anyhow::Result<()> {
        let is_joining = self.epoch == JOIN_EPOCH;
        let topology =
            json!({"Subtopologies": [{"SubtopologyId": SUBTOPOLOGY, "SourceTopics": [self.topic]}]});
        let active =
            (!self.tasks.is_empty()).then(|| json!({"SubtopologyId": SUBTOPOLOGY, "Partitions": self.tasks}));
        let request = json!({
            "GroupId": self.group, "MemberId": self.id, "MemberEpoch": self.epoch, "ProcessId": self.id,
            "RebalanceTimeoutMs": 60_000, "Topology": is_joining.then_some(topology),
            "ActiveTasks": Vec::from_iter(active), "StandbyTasks": [], "WarmupTasks": [],
        });
        let response = self.call("StreamsGroupHeartbeat", 0, &request)?;
        ensure!(is_accepted(&response), "the heartbeat was refused");
        self.epoch = response.get("MemberEpoch").and_then(Value::as_i64).context("there is no epoch")?;

        let Some(tasks) = response.get("ActiveTasks").and_then(Value::as_array) else { return Ok(()) };
        let partitions = tasks.iter().filter_map(|task| task.get("Partitions")?.as_array()).flatten();
        let mut tasks: Vec<i32> = partitions.filter_map(|index| index.as_i64()?.try_into().ok()).collect();
        tasks.sort_unstable();
        if tasks == self.tasks { Ok(()) } else { self.assign(tasks) }
    }

    /// Assigns the partitions in `tasks` to the consumer, starting each at its committed offset.
    fn assign(&mut self, tasks: Vec<i32>) -> anyhow::Result<()> {
        self.positions.clear();
        self.member.assignments.advance();
        let mut assignment = TopicPartitionList::new();
        for partition in &tasks {
            let offset = self.committed(*partition)?;
            assignment.add_partition_offset(&self.topic, *partition, offset)?;
            let shared = &self.member.shared;
            shared.consumption.lock().assign(self.member.number, *partition, shared.clock.now());
        }
        self.tasks = tasks;
        Ok(self.consumer.assign(&assignment)?)
    }

    /// Fetches a committed offset directly from the coordinator. librdkafka's `Offset::Stored` lookup is avoided
    /// because it can leave a partition unread after the coordinator has moved.
    fn committed(&mut self, partition: i32) -> anyhow::Result<Offset> {
        let topics = json!([{"Name": self.topic, "PartitionIndexes": [partition]}]);
        let response = self.call("OffsetFetch", 7, &json!({"GroupId": self.group, "Topics": topics}))?;
        ensure!(is_accepted(&response), "the committed offset was refused");
        let result = response.pointer("/Topics/0/Partitions/0").filter(|result| is_accepted(result));
        let offset = result.and_then(|result| result.get("CommittedOffset")?.as_i64());
        let offset = offset.context("the committed offset was refused")?;
        Ok(if offset < 0 { Offset::Beginning } else { Offset::Offset(offset) })
    }

    fn commit(&mut self) -> anyhow::Result<()> {
        let positions = std::mem::take(&mut self.positions);
        if positions.is_empty() {
            return Ok(());
        }
        let partitions = positions
            .iter()
            .map(|(index, offset)| json!({"PartitionIndex": index, "CommittedOffset": offset}));
        let request = json!({
            "GroupId": self.group, "MemberId": self.id, "GenerationIdOrMemberEpoch": self.epoch,
            "Topics": [{"Name": self.topic, "Partitions": Vec::from_iter(partitions)}],
        });
        let response = self.call("OffsetCommit", 9, &request).unwrap_or_default();
        let results = response.pointer("/Topics/0/Partitions").and_then(Value::as_array);
        let is_acknowledged = results.is_some_and(|results| results.iter().all(is_accepted));

        let done_at = self.member.shared.clock.now();
        let commits = positions.into_iter().map(|(partition, offset)| Commit {
            partition,
            offset,
            is_acknowledged,
            done_at,
        });
        self.member.shared.consumption.lock().commits.extend(commits);
        ensure!(is_acknowledged, "the commit failed");
        Ok(())
    }

    fn call(&mut self, name: &str, version: i16, request: &Value) -> anyhow::Result<Value> {
        let connection = match self.coordinator.take() {
            Some(connection) => connection,
            None => self.find_coordinator()?,
        };
        self.coordinator.insert(connection).call_json(name, version, request)
    }

    /// Connects to the group coordinator. Each call asks a different broker, since any broker may be down or have
    /// stale metadata.
    fn find_coordinator(&mut self) -> anyhow::Result<Connection> {
        self.brokers.rotate_left(1);
        let broker = *self.brokers.first().context("there is no broker")?;
        let mut broker = Connection::open(broker, REQUEST_TIMEOUT)?;
        let found = broker.call_json("FindCoordinator", 3, &json!({"Key": self.group}))?;
        let host = found.get("Host").and_then(Value::as_str).context("there is no host")?;
        let port = found.get("Port").and_then(Value::as_u64).context("there is no coordinator")?;
        Ok(Connection::open(SocketAddr::new(host.parse()?, port.try_into()?), REQUEST_TIMEOUT)?)
    }
}

fn is_accepted(response: &Value) -> bool {
    response.get("ErrorCode").and_then(Value::as_i64) == Some(0)
}
