//! Controls which broker leads the coordinators' internal topics, and waits for those topics to replicate.

use std::net::SocketAddr;

use anyhow::Context as _;
use serde_json::{Value, json};

use super::{FOLLOWER, LEADER};
use crate::conformance::session::{Client, errors};
use crate::protocol::notation::select;

/// The coordinators' topics, with one partition each.
const INTERNAL_TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
/// The topic name, group ID and transactional ID of the dummy writes that the test runner uses to wait for
/// replication.
const PROBE: &str = "replication-probe";
const TIMEOUT_MS: i32 = 30_000;

pub(super) struct Coordinators {
    leader: SocketAddr,
    follower: SocketAddr,
    probe_topic_id: Value,
    /// The last share state epoch sent. Incremented for each write, because the share coordinator ignores a
    /// repeated epoch.
    state_epoch: i32,
}

impl Coordinators {
    /// Creates the internal topics with a fixed replica assignment. If a broker auto-created them, their leaders
    /// would be chosen at random.
    pub(super) fn create(leader: SocketAddr, follower: SocketAddr) -> anyhow::Result<Self> {
        let mut client = Client::connect(leader)?;
        for name in INTERNAL_TOPICS.into_iter().chain([PROBE]) {
            let is_compacted = ["__consumer_offsets", "__transaction_state"].contains(&name);
            let topic = json!({
                "Name": name,
                "NumPartitions": -1,
                "ReplicationFactor": -1,
                "Assignments": [{"BrokerIds": [LEADER, FOLLOWER]}],
                "Configs": [{"Name": "cleanup.policy", "Value": if is_compacted { "compact" } else { "delete" }}],
            });
            client.call_until("CreateTopics", 4, &json!({"Topics": [topic]}), succeeds)?;
        }
        await_isr(&mut client)?;

        let metadata = client.call("Metadata", 12, &describe(&[PROBE]))?;
        let probe_topic_id = select(&metadata, "Topics.0.TopicId").pop().context("the topic has no id")?;
        let mut coordinators = Self { leader, follower, probe_topic_id, state_epoch: 0 };
        coordinators.commit_writes(LEADER)?;
        Ok(coordinators)
    }

    /// Commits a write through each coordinator on broker `id`. This ensures that the coordinators are loaded,
    /// their earlier writes are committed, and the other broker has truncated any divergent records.
    pub(super) fn commit_writes(&mut self, id: i32) -> anyhow::Result<()> {
        let mut client = Client::connect(if id == LEADER { self.leader } else { self.follower })?;

        let commit = json!({"GroupId": PROBE, "Topics": [{"Name": PROBE, "Partitions": [{}]}]});
        client.call_until("OffsetCommit", 9, &commit, succeeds)?;

        let producer = json!({"TransactionalId": PROBE, "TransactionTimeoutMs": TIMEOUT_MS});
        client.call_until("InitProducerId", 4, &producer, succeeds)?;

        self.state_epoch += 1;
        let topic = json!({"TopicId": self.probe_topic_id, "Partitions": [{"StateEpoch": self.state_epoch}]});
        let state = json!({"GroupId": PROBE, "Topics": [topic]});
        client.call_until("InitializeShareGroupState", 0, &state, succeeds)
    }
}

/// Produces a dummy record, so that the leader responds to the Fetch request that the follower sent before it was
/// paused. Otherwise the leader would respond with the coordinator's next write. The follower would append that write
/// on resuming, and it could survive a failover that is meant to lose it.
pub(super) fn complete_waiting_fetch(client: &mut Client) -> anyhow::Result<()> {
    let topic = json!({"Name": PROBE, "PartitionData": [{"Records": [{"Records": ["probe"]}]}]});
    let produce = json!({"Acks": 1, "TimeoutMs": TIMEOUT_MS, "TopicData": [topic]});
    client.call_until("Produce", 9, &produce, succeeds)?;

    // Give the fetch time to complete, which cannot be observed directly. Wait for a metadata round trip instead
    // of sleeping, so that the delay scales with the machine's load.
    client.await_metadata()
}

/// Makes the first of `replicas` the leader of the internal topics, and waits until the broker that `client` is
/// connected to has applied the change.
pub(super) fn elect(client: &mut Client, replicas: [i32; 2]) -> anyhow::Result<()> {
    let topics = INTERNAL_TOPICS.map(|name| json!({"Name": name, "Partitions": [{"Replicas": replicas}]}));
    let reassignment = json!({"TimeoutMs": TIMEOUT_MS, "Topics": topics});
    client.call_until("AlterPartitionReassignments", 0, &reassignment, succeeds)?;

    let partitions = INTERNAL_TOPICS.map(|name| json!({"Topic": name, "Partitions": [0]}));
    let election = json!({"TimeoutMs": TIMEOUT_MS, "TopicPartitions": partitions});
    client.call_until("ElectLeaders", 2, &election, |response| {
        errors(response).iter().all(|error| *error == "ElectionNotNeeded")
    })?;

    client.await_metadata()
}

/// Waits until both brokers are in the ISR of every replicated topic.
pub(super) fn await_isr(client: &mut Client) -> anyhow::Result<()> {
    let names = [INTERNAL_TOPICS.as_slice(), &[PROBE]].concat();
    client.call_until("Metadata", 12, &describe(&names), |response| {
        select(response, "Topics.*.Partitions.0.IsrNodes.*").len() == 2 * names.len()
    })
}

fn describe(names: &[&str]) -> Value {
    let topics: Vec<_> = names.iter().map(|name| json!({"Name": name})).collect();
    json!({"Topics": topics, "AllowAutoTopicCreation": false})
}

fn succeeds(response: &Value) -> bool {
    errors(response).is_empty()
}
